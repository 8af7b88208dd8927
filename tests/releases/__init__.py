"""What releases have promised: their programs keep working, and their data opens whole.

test_deprecated.py  the names that `kvctl/compat.py` keeps alive
test_surface.py     today's public surface (`surface.py`) against surface.txt, which only grows
test_layouts.py     today's frames and records (`layouts.py`) against the three other text files
test_stored.py      what each release wrote (stored/, by `record.py`) is read and served today
test_libraries.py   the private names of Typer and Textual that kvctl uses
test_platforms.py   kvctl without what only Linux has
"""

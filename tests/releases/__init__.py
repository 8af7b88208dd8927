"""What releases have promised: the programs of the last one keep working, and the data of all opens whole.

test_surface.py     today's public surface (`surface.py`) against surface.txt, but for withdrawn.txt
test_events.py      events that were stored as sentences
test_layouts.py     today's frames and records (`layouts.py`) against the three other text files
test_stored.py      what each release wrote (stored/, by `record.py` and `unsettled.py`) is read and served today
test_libraries.py   the private names of Typer and Textual that kvctl uses
test_platforms.py   kvctl without what only Linux has
"""

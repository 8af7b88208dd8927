"""What releases have promised: their programs keep working, and their data opens whole.

test_deprecated.py  the names that `kvctl/compat.py` keeps alive
test_libraries.py   the private names of Typer and Textual that kvctl uses
test_platforms.py   kvctl without what only Linux has
"""

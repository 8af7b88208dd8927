"""The rebuild of a damaged SQLite table from its good rows (docs/internals/damage.md).

job.py       one rebuild: room, progress, its thread, and the change of files. Read this first
pages.py     reads the cells of a SQLite file without its B-trees
salvage.py   copies the cells that pass a checksum into a new table
accounts.py  compares each leaf's rows with the index and the saved hash
oldtables.py reads the replaced tables again, and deletes them
offline.py   reads a directory that does not open, for `kvctl salvage`
"""

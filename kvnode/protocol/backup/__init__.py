"""What kvctl and one node say to each other about backups.

snapshots.py   the node's state at one moment, page by page
restores.py    the entries of a backup, block by block
"""

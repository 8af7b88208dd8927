"""What nodes and clients know alike of Redis.

commands.py   the table of commands: arguments, keys, and whether each writes
databases.py  databases 0 to 15, as ranges of stored keys
kinds.py      how hashes, lists, sets and sorted sets are packed into one value
"""

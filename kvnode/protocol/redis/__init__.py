"""What nodes and clients know alike of Redis.

commands.py   the table of commands: arguments, keys, and whether each writes
"""

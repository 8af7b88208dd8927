"""Moves data in from other servers, and out again (docs/moving.md).

migration.py   copies a database in either direction, and compares both sides. Read this first
extras.py      the keys that only the target has, and their deletion
values.py      a key on its way, its fingerprint, and what both sides can do
importwriter.py  writes the keys of any import, and keeps other values
ourside.py     a database of the cluster
redisside.py   a database of Redis; `redisreads.py` and `rediswrites.py` have the commands of each type
redisstreams.py  reads consumer groups from Redis
rdbside.py     a database of an RDB file
server.py      the URL of a Redis, and its primaries; `primary.py` has the connection to one
origin.py      what a source is, and whether it is the current data
capacity.py    which keys a database of the cluster can hold
assessment.py  whether a move will work, for --dry-run
tableport.py   reads and writes the items of a table through a node's DynamoDB port
"""

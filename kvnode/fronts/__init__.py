"""Front doors: what clients of Redis, memcached and DynamoDB speak, as pure protocol machines.

Promises: bytes go in, and commands for the core come out; replies go in, and bytes come out. Never:
has a socket, a clock or a thread. The shell does, and the simulator has its own.

    asking.py        what a command asks of the node. Read this first
    pipeline.py      commands under way: order of replies, and who waits for whom
    desk.py          questions as messages to the node, and its answers as replies
    about.py         what a node tells of itself: INFO, TIME and the like
    oversized.py     writes that were refused for their size, by the prefixes of their keys
    census.py        the keys of each database, counted for INFO
    cluster.py       CLUSTER SLOTS and the like, and which node is better for a key
    stories.py       KV.EXPLAIN and KV.STORY: where a key lives, and how a request went
    connection.py    what all connections have in common, as the shell sees it
    redis.py         one connection of a Redis client
    guarded.py       connections of a node with keys: each command passes the guard first
    commands.py      a Redis command's row in the table of `protocol/redis`; COMMAND and HELP
    keyed.py         Redis commands on keys, as requests to the node
    scans.py         commands about all keys: SCAN, KEYS, DBSIZE, FLUSHDB
    databases.py     the stored keys of a command; MOVE and COPY
    scripts/         EVAL and its relatives, and what a script's commands do
    transaction.py   MULTI and EXEC as one request
    answers.py       replies that need neither node nor connection: settings, users, names
    resp.py          the Redis protocol: bytes to commands, replies to bytes
    memcached/       the three protocols of memcached
    dynamodb/        HTTP and signatures, for clients of DynamoDB
"""

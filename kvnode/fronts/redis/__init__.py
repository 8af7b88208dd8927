"""The Redis protocol.

table.py         a row for each command: arguments, keys, role, scope and code. Read this first
functions/       what each command makes of the values of its keys
resp.py          bytes to commands, replies to bytes
connection.py    one connection, and the commands that change it
guarded.py       roles, and connections of a node with keys
scopes.py        which commands a scoped identity may send
commands.py      finds the row of a command; COMMAND and HELP
unsupported.py   the commands of Redis that are missing here
commandstats.py  calls and work by command, for INFO
errorstats.py    the errors of a node, for INFO
keyed.py         commands on keys, as requests to the node
modes.py         the arguments of KV.MODE
scans.py         commands about all keys: SCAN, KEYS, DBSIZE
databases.py     MOVE, COPY and the flushes
scripts/         EVAL and its relatives, and what a script's commands do
pubsub.py        PUBLISH, PUBSUB, and the subscriptions of a connection
blocking.py      BLPOP and its relatives
xread.py         XREAD and XREADGROUP, which may wait, too
transaction.py   MULTI and EXEC as one request
answers.py       replies that need neither node nor connection: settings, users, names
about.py         what a node tells of itself: INFO, TIME and the like
census.py        the keys of each database, counted for INFO
slowlog.py       SLOWLOG
sentinel/        the Sentinel port
cluster.py       CLUSTER SLOTS and the like, and which node is better for a key
"""

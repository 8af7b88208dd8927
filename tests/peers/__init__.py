"""The same seeded commands to three real nodes and to the installed redis-server and memcached.

Replies are equal, or the table "Differences" of the door's page declares how they differ. Run it with
`make test-peers`; `PEERS_SEEDS=100..120` chooses other seeds.

test_redis.py       RESP2 and RESP3; `grammar.py` makes the commands
test_memcached.py   the text, meta and binary protocols
declared.py         the tables of the docs
"""

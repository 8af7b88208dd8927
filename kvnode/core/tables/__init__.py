"""DynamoDB's operations, as coroutines that ask their own node (docs/internals/dynamodb.md).

service.py      lets requests in, and answers them. Read this first
coroutines.py   futures, timers, and the node's answers to its own requests
parameters.py   the JSON of each operation, and what is wrong with it
catalog.py      the registers of tables: leases, and changes by compare-and-set
definitions.py  CreateTable and the other operations on tables
writes.py       puts, updates and deletes: single, in batches and in transactions
reads.py        the same for gets
queries.py      Query and Scan
capacity.py     consumed capacity, and `fault throttle`
ranges.py       pages of committed values, from a majority
copies.py       reads of one copy, and `fault lag`
jobs.py         backfill, deletion of dropped keys, time to live
sizes.py        estimates of item counts and sizes
"""

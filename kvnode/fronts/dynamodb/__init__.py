"""DynamoDB's API. Its operations are coroutines that ask their own node (docs/internals/dynamodb.md).

operations.py   a row for each operation: name, input, handler, role. Read this first
connection.py   HTTP requests as messages to the node, and its replies as responses
signatures.py   who has signed a request, and whether they may make it
dates.py        times in headers and replies
service.py      lets requests in, and answers them
parameters.py   the JSON of each operation, and what is wrong with it
legacy.py       the parameters that expressions have replaced
failures.py     failures of the core, as DynamoDB's errors
catalog.py      the registers of tables: leases, and changes by compare-and-set
definitions.py  CreateTable and the other operations on tables
settings.py     streams, encryption and other settings that are stored without effect
writes.py       puts, updates and deletes: single, in batches and in transactions
reads.py        the same for gets
queries.py      Query and Scan
items/          expressions, and what a write makes of an item
capacity.py     consumed capacity, and `fault throttle`
jobs.py         backfill, deletion of dropped keys, time to live
restore.py      a table that comes back from a backup
scopes.py       which calls a scoped identity may make
destructive.py  which calls go into the audit trail
sizes.py        estimates of item counts and sizes
"""

"""What `kvctl` does to a running cluster, apart from reading and writing keys.

look.py         a look at the whole cluster, on every side of a split. Read this first
diagnose.py     fetches the nodes' history, and has it judged
replicas.py     the copies of one key, on every side of a split
tables.py       the tables and items of DynamoDB clients
ports.py        whether the ports for Redis, memcached and DynamoDB clients can be reached
modes.py        the scan for strong keys that have siblings
orders.py       an order to all members, and what each one made of it
nodefaults.py   faults inside nodes: slow disks, cut links, clocks that are wrong
permissions.py  what the nodes let this client do
lostwrites.py   makes a replica miss writes, for Merkle trees to find
damage.py       scrubs, and bit rot
scaler.py       carries out the decisions of the autoscaler; `launchers.py` starts and stops nodes for it
caches.py       declares and removes cache databases
resize.py       grows or shrinks a local cluster; `staging.py` marks what it and the autoscaler stage
annotations.py  sets annotations, and takes the autoscalers' lock
load.py         steady writes that are read back and counted, `kvctl load`
browse.py       a search for keys or items, page by page
editing.py      a value on its way to an editor and back; `fields.py` for one field
parts.py        streams and large collections, read and written in parts
pageorder.py    sorts their elements for writing; `partprogress.py` reports how far one is
elements.py     their single elements: windows, searches, changes and undo
copying.py      writes copied values: their modes, siblings, parts and retries
changes.py      replaces, deletes and renames a key, and undoes a change
deletions.py    reports a deletion by prefix to the audit trail
activity.py     asks for hot keys and slow requests; scans for large keys
queues.py       asks for the lists and streams in use
bench.py        the benchmark, `kvctl bench`
"""

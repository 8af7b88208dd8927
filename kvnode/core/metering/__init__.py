"""Metering: what clients ask of a node, and what it costs. Nothing here changes a reply.

    request ─► activity ─ sampled, large or slow ─► record ─► slowlog, traffic
                  ├─ sampled keys ─► rates
                  └─ every reply ──► outcomes

record.py       the record of one request, and its work. Read this first
activity.py     the only table of open requests; it chooses those that get a record
slowlog.py      the slow records, and what each has waited for
stalls.py       the commits that have waited for the disk
rates.py        the hot keys and busy clients of the last seconds
instruments.py  what only the shell knows: who a client is, and what the process did

These count every event, so no sample can feed them:

counts.py       commands, errors and bytes, by port and by client
outcomes.py     replies by kind, mode and outcome
queues.py       the elements that enter and leave lists and streams
untagged.py     the work that would take three rounds on more nodes than copies
unsupported.py  the Redis commands that clients have sent in vain

See docs/internals/history.md "One record of a request".
"""

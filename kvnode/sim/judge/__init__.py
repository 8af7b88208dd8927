"""The judge: whether a history keeps what was promised. It knows no world, so it also judges real
clusters.

check.py        the whole judgement of a run. Read this first
history.py      operations as their clients saw them
story.py        all that is known of one key
claims.py       nothing acknowledged is lost, nothing deleted or written over comes back, ...
visibility.py   what `quorum` reads must see
linear.py       whether a register of mode `strong` is linearizable
orders.py       the same for the commands of Redis clients
redis.py        a small Redis, by which those are judged
transactions.py a small Redis of several keys, and transactions as their clients saw them
notifications.py  subscribers and waiters
jobs.py         the elements of large collections; `pages.py` their stored pages
groups.py       a consumer group delivers each entry, and only once as new
caches.py       no value of a cache comes back
refusals.py     a request beyond a size limit changes nothing
serial.py       whether they are strictly serializable, by a search for an order
cycles.py       the same for list-append, by a search for cycles
"""

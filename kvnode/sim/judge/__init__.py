"""The judge: whether a history keeps what was promised. It knows no world, so it also judges real
clusters.

check.py        the whole judgement of a run. Read this first
history.py      operations as their clients saw them
story.py        all that is known of one key
claims.py       nothing acknowledged is lost, nothing deleted or written over comes back, ...
visibility.py   what `quorum` reads must see
search.py       the one search for an order of operations
linear.py       its model of a register in mode `strong`
serial.py       its model of Redis commands and transactions
redis.py        what their replies say, and when values expire
transactions.py a small Redis of several keys, and transactions as their clients saw them
notifications.py  subscribers and waiters
jobs.py         the elements of large collections; `pages.py` their stored pages
groups.py       a consumer group delivers each entry, and only once as new
keyspace.py     a key whose writers name no mode hides no write, and its conditions are exact
lifetimes.py    a key that is deleted again and again loses nothing else, and nothing returns
naming.py       Sentinel ports soon name one serving node, and keep naming it
refusals.py     a request beyond a size limit changes nothing
"""

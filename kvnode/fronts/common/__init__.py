"""What the protocols share.

asking.py       what a command asks of the node. Read this first
connection.py   what all connections have in common, as the shell sees it
pipeline.py     commands under way: order of replies, and who waits for whom
barrier.py      the writes behind a refused read
desk.py         questions as messages to the node, and its answers as replies
databases.py    the stored keys of a request, and flushes
lookups.py      the hits and misses of reads
oversized.py    writes that were refused for their size, by the prefixes of their keys
stories.py      where a key lives, and how a request went, as lines of text
"""

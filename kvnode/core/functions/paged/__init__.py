"""Large collections while commands work on them. docs/internals/collections.md has the design.

tree.py      a counted B+tree of byte strings. Read this first
reader.py    the pages that one evaluation has, and those that it lacks
entries.py   a collection as trees, and its elements as their entries
views.py     such a collection as the list or dict that commands expect
balance.py   splits and merges what has changed, so that it fits pages
writing.py   the head and the pages that a changed collection writes
paging.py    when a collection gets pages; the steps of a transaction
whole.py     which collections a client may get as one value
parts.py     functions that read and write a collection in parts, for export and import
bulkload.py  builds a sorted set one tree at a time
elements.py  functions that read some elements and change one, for kvctl and its console
listplaces.py    finds an element again in a list that moves
groups.py    the consumer groups of a stream
streamparts.py   the parts of a stream and its groups
"""

"""Backups: a file with the keys of a cluster at one moment, and the way back.

create.py    takes a snapshot of every node at one moment, and reads them in key order. Read this first
leaves.py    which leaves of the hash tree are read, and from which node
entries.py   what the copies of a key come to, and what becomes of transactions under way
file.py      the file: blocks, manifest and checksums
take.py      one backup, from the snapshot to its file
chain.py     a whole backup and its incremental ones, read as one
restore.py   loads a file into all owners, and goes on after an interruption
merge.py     writes absent keys into a running cluster; `mergetable.py` a table; `checkpoint.py` resumes both
catalog.py   which backup of a directory is restored, continued or removed; `folder.py` does that on disk
annotations.py  the caches and the predecessors of a cluster, in a backup and after a restore
members.py   how the two ask the members, and keep to a rate
collections.py  large collections, put together from the heads and pages among entries
salvage.py   the keys in what is left of one damaged node
"""

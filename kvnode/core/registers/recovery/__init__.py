"""Recovery of votes: an owner that may have forgotten a promise casts no vote until that is safe.

rejoin.py   the partitions of a disk that is new, or older than it should be
discard.py  the cache rows of a disk that was restored from a copy
holes.py    one register that this disk cannot read
"""

"""Transfer: how rows travel in bulk, for moves, refills and lost votes (docs/internals/transfer.md).

receiver.py    asks for the row files of a partition, and stores them. Read this first
source.py      has its engine make such a file
refill.py      which files a disk asks for that has lost something
priority.py    which kind of background work a file is
pace.py        the operator's limit, and the size of files
wiring.py      puts them together
"""

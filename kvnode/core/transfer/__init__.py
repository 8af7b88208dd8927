"""Transfer: how rows travel in bulk, for moves, refills and lost votes (docs/internals/transfer.md).

receiver.py    asks for the row files of a partition, and stores them. Read this first
source.py      has its engine make such a file
refill.py      which files a disk asks for that has lost something
pace.py        the operator's limit, and whether clients are being served
wiring.py      puts them together
"""

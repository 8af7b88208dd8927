"""Large collections at a coordinator. Their writes go through the commit queue, as any transaction does.

backlogs.py      how far consumer groups are behind, for the history
pagedreads.py    reads of large collections. Read this first
wholevalues.py   what native clients get in place of a head
collector.py     deletes the pages that no head reaches
"""

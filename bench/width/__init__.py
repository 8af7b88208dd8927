"""`python -m bench width`: features other than plain gets and puts, through the interfaces that users call.

__main__.py  takes the turns, and prints the ratios
rows.py      the table of rows. Read this first
works.py     what each row does, and how its result is checked
targets.py   a cluster or a peer, with its keys
"""

"""`make soak`: checks that a steady load needs steady resources (docs/internals/testing.md "The soak").

__main__.py   starts the nodes, prints samples, and exits with the verdict. Read this first
clients.py    what the clients of each protocol do
load.py       runs those clients at a fixed rate
samples.py    measures a node, and judges a series of samples
"""

"""Twelve real applications at their real size, on three nodes with default settings: `make test-workloads`.

test_queues.py   seven job queues: a backlog, and then its worker while other nodes restart
test_others.py   broadcasts, a leaderboard and a page cache
programs/        the applications, written as their manuals show. They know nothing of kvnode
"""

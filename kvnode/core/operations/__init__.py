"""Operations: what operators ask of a node. (The operations of clients are in `core/requests`.)

observer.py    answers hello, status and events, and gathers the reports of all members
explain.py     what a node holds of one key
snapshot.py    the state of one turn, which a backup reads page by page; `frozen.py` has its rows
restore.py     stores the blocks of a backup
orderdesk.py   takes the throttles and the budget: from operators, and from the members at a join
faultdesk.py   takes orders to break this node on purpose, if it was started to allow that
"""

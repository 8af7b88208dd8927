"""What a node measures of itself, and keeps for a day. See docs/internals/history.md.

recorder.py   on the loop: takes a sample every two seconds, and answers readers. Begin here
process.py    pauses of the process, and its processor time
cgroup.py     the time that a CPU limit has cost
conditions.py what is wrong with the node, and whom it does not hear
connections.py the open connections of native clients
links.py      probes and retransmissions, for each peer
traffic.py    request records, added up by client, key and command
summaries.py  several samples as one
archive.py    the thread that saves and reads records, and knows how the last process ended
database.py   the SQLite file, and its limits
"""

"""What clients at a healthy node feel while another node is slow, dead, restarting or distant.

workloads.py  the requests of each kind of client, as bytes
simulated.py  such clients in a simulated cluster
virtual.py    the benchmark on a virtual clock
real.py       the benchmark on real processes, beside `etcd.py`
kinds.py      its faults
hedges.py     how many hedges a healthy cluster wants
"""

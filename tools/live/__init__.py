"""Real nodes for tests and benchmarks. Nothing here imports either.

procs.py       a cluster of processes on ports from the OS
operators.py   nodes that join and leave, and an operator's messages
watching.py    waits for what nodes report
aws.py         the environment that keeps clients of AWS on loopback
applications.py  starts the job queues and other programs of `make test-workloads`
redis_server.py  a real Redis or Valkey
warm.py        forks nodes from a process that has their modules loaded
"""

"""The libraries of docs/failover.md beside faults of the named node: `make test-failover`.

test_libraries.py   each library, with the manual's configuration, through each fault
test_mixed.py       a cluster with a member of the last release without the port
programs/           the applications. `manual.py` gives them their configuration
"""

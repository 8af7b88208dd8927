"""What is for operators: the object `kv.admin` of both Python clients.

cluster.py  reports, events and changes of the members; `cluster_async.py` is made from it by `make async-client`
conversion.py  the steps by which `kv.convert` gives a key mode `strong`
history.py  what `kv.admin.history` returns
"""

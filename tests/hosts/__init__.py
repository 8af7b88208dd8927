"""`make test-hosts`: clusters with keys on hosts that are network namespaces. Needs root.

test_network.py cuts, names and addresses, under load;  test_page.py  docs/deployment.md
test_backup.py  a backup under load, and a restore elsewhere;  test_full_disk.py  nodes on small disks
contents.py     on the clients' host: keys of every kind, written and read through both doors
network.py      hosts, their addresses and names, and cuts between them
site.py         a keyed cluster on such hosts, and the clients that watch it
pages.py        the commands of a page, run on a host
load.py         on the clients' host: a workload, and the checker's verdict on its history
probe.py        on the clients' host: when each node served a write
nameserver.py   a name server that can fall silent
"""

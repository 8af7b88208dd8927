"""The commands about nodes, and about the cluster that they form.

What they show is found in `kvctl/facts` and drawn in `kvctl/render`. What they do to processes is in
`kvctl/local`.

    up.py            up and down: a cluster on this machine
    auth.py          `kvctl auth`: keys and roles
    cache.py         `kvctl cache`
    status.py        status, check and wait
    cluster.py       `kvctl cluster`: who the members are. `printedplan.py` remembers which plan the
                     user has seen
    node.py          `kvctl node`; `nodeadd.py` is its command `add`
    ring.py          `kvctl ring`
    hints.py         `kvctl hints`
    limits.py        what the commands for throttles and the budget share
    repair.py        `kvctl repair`
    damage.py        `kvctl repair scrub` and `kvctl fault bitrot`
    events.py        `kvctl events`
    fault.py         `kvctl fault`, with the faults of processes; `nodefault.py` has those inside
                     a node, and `faultheal.py` ends both
    resize.py        `kvctl cluster resize`
    autoscale.py     `kvctl autoscale`
    localcluster.py  which local cluster a command is about, and what it would lose with a node
"""

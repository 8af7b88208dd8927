"""Notifications: pub/sub, blocking pops and watches (docs/internals/notifications.md).

leases.py        this node's interests at every member, and the gaps in what comes back. Read this first
grants.py        the interests of every member here, and the notices for them
topics.py        which topics match a message or a key
publisher.py     whether and when this node's messages are sent
changes.py       which committed keys are reported
subscribers.py   the subscriptions of this node's connections
waiters.py       its blocking pops
watches.py       its watches
replies.py       answers to clients
wiring.py        puts them together
"""

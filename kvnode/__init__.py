"""kvnode: one node of a leaderless key-value cluster, in the style of Amazon's Dynamo.

core        everything that a node decides. Begin here
fronts      what clients of Redis and memcached speak
protocol    what crosses the wire: messages, records, the ring
auth        keys and roles: who may connect, and what each may do
net         dialling, as nodes and clients both do it
shell       sockets, disks and processes around the core
sim         whole clusters of such cores on a virtual clock, and the judge of what they did
config      every limit and setting, with its unit and its reason
__main__.py the command `kvnode`
"""

__version__ = "0.10.0"

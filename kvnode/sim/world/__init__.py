"""A cluster in memory.

world.py      `World`: all that a test or a case does to a cluster, in its own words. Read this first
ground.py     what a simulated and a real cluster have in common for clients
machine.py    one node with its driver: starts, crashes, loses power, is paused
disk.py       a disk that loses what was not synced, fills, and fails
tree.py       the hash tree of that disk, which computes nothing twice
network.py    delays, losses, copies and cuts between nodes
clients.py    calls and what came of them; single messages to a node
door.py       the ports of a node; `sockets.py` has its ends of connections, and `wires.py` those of clients
sdk.py        a DynamoDB client, which retries as the AWS SDKs do
lua.py        the Lua processes of the nodes
timeline.py   what happens next, and the hash of all that happened
clock.py      virtual time, and random numbers for each part of the world
costs.py      the time that a turn takes, in the seeds that charge it
debts.py      checks that no client waits for an answer that is overdue
"""

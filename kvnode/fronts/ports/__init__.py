"""What the ports decide about their connections. Real and simulated nodes run the same code.

ports.py        when to read, parse, send and close. Read this first
sockets.py      what it needs from the shell or the simulator
clients.py      the state of a port, and of a connection to it
inputs.py       the memory for what clients have sent
overdue.py      commands that have waited for so long that their client may have given up
closing.py      the last replies of a connection that the node has ended
fanout.py       unread messages, which subscribers share
"""

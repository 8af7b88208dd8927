"""What the ports decide about their connections. Real and simulated nodes run the same code.

ports.py        makes the parts, and calls them in the order of a turn. Read this first
sockets.py      what they need from the shell or the simulator
clients.py      the state of a port, and of a connection to it

Each part uses only parts above it:

statistics.py   what the ports have counted
closing.py      the last replies of a connection that the node has ended
fanout.py       unread messages, which subscribers share
buffers.py      unread replies, and the commands that wait behind them
watching.py     what each connection waits for
withholding.py  replies that are kept back until their client has stopped sending
overdue.py      commands that have waited for so long that their client may have given up
inputs.py       the memory for what clients have sent
connections.py  the open connections, and how one ends
accepting.py    new connections
stalls.py       what follows when the node has not looked at its sockets
sending.py      how replies leave, and clients that do not take them
reading.py      which ready sockets are read in a turn
subscribers.py  subscribers that read too slowly, and waiters that have left
lone.py         the short path for clients that wait for each reply
serving.py      from a connection's bytes to requests, and from answers to replies
"""

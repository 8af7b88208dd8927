"""The front door for clients of memcached: the text, meta and binary protocols on one port.

connection.py   one connection, and the classic commands. Read this first
text.py         the text protocol: bytes to lines with their data
meta.py         the meta commands
packets.py      the binary protocol: bytes to packets, and back
binary.py       the commands of the binary protocol
functions.py    what each command makes of a value, with client flags and cas
guarded.py      roles, and connections of a node with keys
about.py        what the node tells of itself, for `stats`
tally.py        what memcached clients have done, for `stats`
dump.py         `stats cachedump`: the list of keys
"""

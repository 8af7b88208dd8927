"""Keys and roles: who may connect to a node, and what each may do there. See docs/security.md.

roles.py        the least role for each message and each command of a front door. Read this first
identities.py   the list of identities: names, roles, public keys, password hashes, certificates
scopes.py       the databases, tables and channels to which an identity is limited
guard.py        the one place that decides, counts and logs; the login of a connection to a door
keyfile.py      key files and the list on disk, with their permissions
zap.py          the CURVE handshake of the node's own port
handshake.py    what a failed handshake means to the side that dialled
tls.py          TLS at the front doors
certificates.py the dates of certificates

The first four are pure. `kvnode/shell/security.py` puts all of them into a running node.
"""

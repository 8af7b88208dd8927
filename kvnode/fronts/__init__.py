"""Front doors: what clients of Redis, memcached and DynamoDB speak, as pure protocol machines.

Promises: bytes go in, and commands for the core come out; replies go in, and bytes come out. Never:
has a socket, a clock or a thread. The shell does, and the simulator has its own.

Each protocol is one package. It imports no other one, and of the core only `functions`, `tasks`, `ranges`,
`values`, and the types in their signatures.

    protocols.py   the functions, roles and services of all of them, for the core and the guard
    failover.py    with a Sentinel port: messages of a switch, and connections that are sent to another node
    common/        connections, pipelines, and their messages to the node. Read this first
    ports/         when connections are read, slowed and closed, for all three protocols
    redis/         RESP, commands, their functions, scripts, the Sentinel port
    memcached/     the text, meta and binary protocols, and their functions
    dynamodb/      HTTP, signatures, expressions, operations, the catalog, jobs
"""

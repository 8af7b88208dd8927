"""What the words on each screen mean, for its help.

Promises: the title of every column is here, unless everybody knows it. A word means the same on all
screens, so most stand in `COMMON`. Never: repeats the glossary of ARCHITECTURE.md.
"""

from __future__ import annotations

from collections.abc import Mapping

COMMON = {
    "quorum": "a majority of the owners of a partition. Modes quorum and strong need one. Partitions "
    "without one are `lost` until owners return. If the failure of a single node could take the "
    "quorum, a partition is `one failure away`, and otherwise `safe`.",
    "SICK": "what is wrong with a node that answers: its disk, or several of its links.",
    "SIDE": "while the network is split, the group of nodes that reach each other.",
    "ST": "UN up, SN suspect (silent for too long), DN down, ?N up for others but silent here. "
    "UJ joins, UL leaves.",
    "HINTS": "writes that a node keeps for owners that are unreachable.",
    "FOR IT": "writes that other nodes keep for this one.",
    "P99": "99 of 100 requests were faster. It covers the last second.",
    "ERR/S": "requests that failed, per second: mostly reads that reach too few copies.",
    "SEEN": "how many of the other nodes see it up: 2/4. A ? marks a node that is silent here.",
    "PHI": "the suspicion level. From 8 on a node is suspected.",
    "KEYS": "how many keys the node has copies of.",
    "DATA": "the size of their values.",
    "CPU": "how much of one core the process uses. Known for nodes on this machine.",
    "OWNS": "the share of all partitions of which it has a copy.",
    "CLIENTS": "connections of Redis and memcached clients.",
    "COMMANDS/S": "the commands of these clients, per second.",
    "NAMED": "how many Sentinel ports send their clients to this node.",
    "FAULT": "what was broken on purpose. Screen 6 has the details.",
    "PART": "the number of the partition.",
    "arc": "a few partitions, in the colour of the first owner of one of them. It is dark while "
    "that node is unreachable, and thick and red without a quorum.",
    "exchange": "two owners compare a partition and send each other what is missing.",
}
NODE = ("ST", "SICK", "SIDE", "NAMED", "HINTS", "P99", "SEEN", "KEYS", "DATA", "FAULT")


def _of(*names: str, **others: str) -> dict[str, str]:
    return {name: COMMON[name] for name in names} | others


WORDS: Mapping[str, Mapping[str, str]] = {
    "overview": _of("quorum", "arc", *NODE)
    | {
        "marked": "the node with ▸ in the table and the ring. The keys for faults act on it.",
        "equal": "all owners of a partition had the same Merkle root when they were last compared.",
        "differing": "their roots differ, and not because a write is under way.",
        "lacks keys": "its copies are behind. A node that only differs may also have more.",
        "unknown": "a node is silent, or constant writes have prevented a comparison for 30 s.",
    },
    "ring": _of("quorum", "arc")
    | {
        "fallback": "a node that keeps a write as a hint while an owner is unreachable.",
        "to come": "hints that other nodes keep for this one.",
    },
    "nodes": _of(*NODE, "FOR IT", "ERR/S", "PHI", "CPU", "OWNS", "CLIENTS", "COMMANDS/S"),
    "hints": {
        "HOLDER": "the node that keeps the hints.",
        "SHARE": "their part of all hints.",
        "OLDEST": "the age of the oldest one.",
        "RATE": "how many are delivered per second; LEFT is how long that takes.",
        "DELIVERED": "how many have reached their owner since the node started.",
    },
    "repair": _of("exchange")
    | {
        "Merkle tree": "each hash stands for all keys below it, so equal hashes end the search.",
        "path": "one way from the root to keys that differed. A node records up to four.",
        "WAITING": "exchanges that have not begun yet.",
        "HASHES": "how many hashes of the trees were compared, and KEYS, how many keys.",
        "KEYS COMPARED": "only the keys below hashes that differ, not all of the partition.",
        "REPAIRED": "keys that differed and are equal now.",
        "OLDEST CHECK": "the longest time since any of its partitions was compared.",
        "MISSED": "partitions in which a node is known to have missed a write.",
        "FAILED": "exchanges that ended early. They are tried again.",
        "RECOVERING": "partitions that do not count for quorum reads until they are refilled.",
        "STEP": "how far an exchange is: root, branches, leaves, keys, records.",
        "LEAVES": "how many leaves of the Merkle tree it covers.",
    },
    "faults": {
        "STATE": "active, or why the fault could not be healed.",
        "ON": "the nodes that take part in the fault.",
    },
    "events": {
        "SEEN BY": "the nodes that noticed it. What several notice together is one line.",
        "KIND": "liveness is about who is up; votes and recovered are about lost disks.",
    },
    "plots": _of("P99")
    | {
        "log scale": "each step up is ten times more.",
        "fault": "the shaded time, with a bar under the plot.",
    },
    "keys": {
        "TYPE": "string, or a Redis hash, list, set, sorted set (zset) or stream, or a DynamoDB item.",
        "SIZE": "the bytes of the value, without the key.",
        "TTL": "the time until the key expires.",
        "pattern": "* is any text, ? one byte, and [a-c] one of these. A pattern that begins with "
        "a wildcard reads every key; esc stops it.",
        "SIBLINGS": "how many values were written at the same time, none of which replaces another. "
        "Merge them on the page of the key.",
    },
    "plan": {
        "BEFORE": "how many partitions a node has copies of now, and AFTER, once the plan is done.",
        "MOVES": "how many more it has then, or fewer.",
        "TO TAKE": "partitions that are still on their way to it.",
        "RACK": "nodes that may fail together. It is set when a node starts.",
        "row": "one copy of each partition. A bright cell moves; the dim ones stay where they are.",
    },
    "play": {
        "N, R, W": "the key has N owners. A read waits for R nodes, and a write for W.",
        "AP, CP": "in a network partition, mode eventual stays available, while modes quorum and "
        "strong stay consistent: they refuse on a side without a majority of the owners.",
        "sloppy quorum": "in mode eventual a fallback stands in for an owner, and keeps a hint.",
        "STALE": "the read lacks an item whose write had been acknowledged.",
        "SIBLINGS": "values whose writers had not seen each other's. A merge writes their union.",
        "vector clock": "[Sx, 2] is the second write that the first coordinator made of this key.",
    },
    "queues": {
        "QUEUE": "a list or stream that was written lately, or that a client waits for.",
        "DB": "its database.",
        "TYPE": "list or stream.",
        "LENGTH": "its elements now.",
        "HISTORY": "its length in the last minute.",
        "IN/S": "elements added per second, in the last 10 to 15 seconds.",
        "OUT/S": "elements removed per second. Reading removes nothing from a stream.",
        "WAITING": "clients in a blocking command, such as BRPOP.",
        "GROUP": "a consumer group of the selected stream.",
        "CONSUMERS": "the names that the group knows, connected or not.",
        "LAG": "entries that a group has yet to get. For a stream, the highest of its groups.",
        "PENDING": "entries that were delivered, and are not acknowledged.",
        "READ/S": "entries that the consumers of a group get per second.",
        "backlog": "what a group has not finished: its lag, and its pending entries.",
        "EMPTY IN": "when the length or the backlog reaches 0 at these rates, or else its trend.",
    },
    "activity": _of("PART")
    | {
        "IN": "the database or the DynamoDB table of the key.",
        "READS/S": "an estimate from samples of the last five seconds.",
        "WRITES/S": "the same for commands that can change the key.",
        "SHARE": "of all reads and writes in the cluster.",
        "TOOK": "from when the node took the request until it sent the reply.",
        "COMMAND": "the command or operation that the client sent.",
        "WAITED FOR": "the likely cause: a disk, the node's queue, a script, other replicas, or "
        "another request that held the key.",
        "CLIENT": "all connections with the same host, name and user.",
        "PROTOCOL": "native (kvctl and the Python client), redis, memcached, dynamodb or sentinel.",
        "USER": "the identity, in a secured cluster.",
        "CONNS": "connections that are open now.",
        "NODES": "the nodes that the client is connected to.",
    },
    "compare": {
        "▲": "at least four times the lower quartile of its column, and large enough to matter.",
        "REQ/S": "requests that clients of all protocols sent to this node.",
        "ERRORS": "error replies to those, of any kind.",
        "P99": "99 of 100 gets and puts that it coordinated were faster.",
        "CPU": "the share of one core that the process used.",
        "CPU WAIT": "the share of the time in which it waited for a processor.",
        "PAUSED": "the total time in which it did not run.",
        "SYNC": "the mean time of a commit to its disk. SYNC MAX is the longest.",
        "RTT": "the mean round trip. A busy node lengthens it, too.",
        "OUTLIERS": "round trips that took 100 ms longer than the shortest recent one.",
        "LOST": "measuring messages that were lost.",
        "RESENT": "the share of TCP segments that were sent again: packet loss.",
        "AVOIDED": "the time in which requests went to other nodes first.",
    },
    "evidence": {
        "shaded": "the time of the incident.",
        "≤": "the highest value of a line.",
        "gap": "nothing was measured: the node was down, or did no such work.",
    },
    "gossip": {
        "reporter": "a node that finds another silent for too long, and says so in its heartbeats.",
        "round": "up to 32 nodes send each other a heartbeat four times a second. Once a second "
        "each tells a few others all that it has heard: that is how news passes a broken link.",
        "MS": "milliseconds after the first step, by the clock of the node that took this one.",
        "KNOWN TO": "the nodes that call it down, or know of its restart.",
    },
    "vnodes": {
        "virtual node": "one of many points that a node has on the ring. A key goes to the next point.",
        "partition": "one of the equal arcs of this store's ring: a virtual node of fixed size.",
        "fullest": "how many more keys the fullest node has than the average.",
        "a join moves": "the share of the keys whose first owner changes when one more node joins.",
    },
    "node": _of("HINTS", "P99", "PHI", "exchange")
    | {"avoids": "the nodes for which it does not wait at present."},
    "partition": _of("quorum")
    | {"TREE ROOT": "a hash of all that an owner holds here. Equal roots mean equal data."},
    "key": {
        "siblings": "values written at the same time, none of which replaces another.",
        "vector clock": "for each node the last of its writes that a version has seen. Sx and Sy "
        "stand for nodes, which take a new name at each start and for each fork that they make.",
        "context": "what was read. A write with it replaces exactly that.",
    },
}

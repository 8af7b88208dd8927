"""Every limit of a node: what bounds its queues, caches, retries and timeouts.

Promises: each number stands with its unit, its reason, and what happens when it is reached. Units
are in the names: `_MS`, `_S`, `_BYTES`; a name without one counts things.
Never: imports anything else of ours. The pure core may read a limit: it is neither clock nor
socket.

    settings.py     what an operator may change, with `--config FILE.toml`
    wire.py         frames, turns, connections, and peers and clients that do not read
    requests.py     deadlines, how much is taken on at once, reads, scans
    versions.py     how large a record, its past and its clocks may grow
    registers.py    mode `strong`: ballots, retries, repair of registers
    healing.py      hints, exchanges of hash trees, scrubbing
    liveness.py     heartbeats, suspicion, and disks that others remember
    topology.py     how the next ring is chosen, and partitions move to their new owners
    transfer.py     row files, their intake, and the pace of both
    budget.py       the share of the time that background work gets
    storage.py      commits, flushes, the log
    backups.py      snapshots of nodes, and the blocks of a backup
    fronts.py       the front doors: clients of Redis and memcached
    sentinel.py     the Sentinel port: when another node is named
    notifications.py  pub/sub, blocking pops and watches
    tables.py       the DynamoDB door
    scripts.py      Lua scripts; unions and random picks of collections
    collections.py  large collections and streams: pages, and their collector
    caches.py       cache databases: eviction, and their grace
    auth.py         keys and roles: logins, handshakes, changes of keys, the log of refusals
    keystate.py     the names under which a node reports its keys and certificates
    memory.py       the memory of all requests together
    faults.py       faults that someone orders inside a node
    tomlfile.py     the reader of every TOML file, of nodes and of kvctl
    activity.py     sampling of hot keys, slow requests and clients
    queues.py       sampling of lists and streams
    history.py      measurements of the process, its links and its clients; their history
    privatefile.py  opens a file that only its owner may read

Code reads all of them as `config.NAME`; the tests and the planted bugs change them there. How long
a simulated run may take is no limit of a node: that stays in `kvnode.sim`.
"""

from kvnode.config.activity import *
from kvnode.config.auth import *
from kvnode.config.backups import *
from kvnode.config.budget import *
from kvnode.config.caches import *
from kvnode.config.collections import *
from kvnode.config.faults import *
from kvnode.config.fronts import *
from kvnode.config.healing import *
from kvnode.config.history import *
from kvnode.config.liveness import *
from kvnode.config.memory import *
from kvnode.config.notifications import *
from kvnode.config.queues import *
from kvnode.config.registers import *
from kvnode.config.requests import *
from kvnode.config.scripts import *
from kvnode.config.sentinel import *
from kvnode.config.settings import *
from kvnode.config.storage import *
from kvnode.config.tables import *
from kvnode.config.topology import *
from kvnode.config.transfer import *
from kvnode.config.versions import *
from kvnode.config.wire import *

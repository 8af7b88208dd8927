"""Every event of a node or of kvctl, declared once: its name, kind, level, and sentence with fields.

Promises: names, kinds and fields stay, because programs read them. A sentence may be reworded at any
time. Never: decides anything by a sentence.

    local.event(events.PEER_SILENT(node=peer, ms=1720))          to emit one
    if events.type_of(event) is events.PEER_SILENT: ...          to recognise it

`eventtype.py` explains the levels, and how a sentence declares its fields.
"""

from __future__ import annotations

from kvnode.protocol.eventtype import DEBUG, ERROR, INFO, WARNING, EventType
from kvnode.protocol.requests import Event

EVENTS: dict[str, EventType] = {}
"""All declarations, by name."""
KIND_LABELS = {
    "amnesia": "resync",
    "branch": "forced",
    "decree": "consensus",
    "founding": "bootstrap",
    "nonsense": "invalid",
    "outside": "join",
    "relieved": "load",
    "unread": "client",
    "unreadable": "checksum",
}
"""What people see in place of a kind. Formats for programs have the kind, and filters take both."""


def kind_label(kind: str) -> str:
    """The kind of an event, for people."""
    return KIND_LABELS.get(kind, kind)


def type_of(event: Event) -> EventType | None:
    """The declaration of an event. None if its name is unknown, or its fields do not fit."""
    declared = EVENTS.get(event.cause)
    return declared if declared is not None and declared.accepts(event.fields) else None


def _declare(name: str, kind: str, level: str, sentence: str, logged_as: str = "") -> EventType:
    assert name not in EVENTS, f"the event {name} is declared twice"
    EVENTS[name] = EventType(name, kind, level, sentence, logged_as)
    return EVENTS[name]


# ---- liveness ----------------------------------------------------------------------------------

PEER_UNREACHABLE = _declare("peer_unreachable", "avoided", WARNING, "{node} cannot be reached")
PEER_TIMED_OUT = _declare("peer_timed_out", "avoided", WARNING, "{node} did not answer in time")
FORWARD_TIMED_OUT = _declare(
    "forward_timed_out", "avoided", WARNING, "{node} did not answer a forwarded request"
)
PEER_ANSWERS = _declare("peer_answers", "heard", INFO, "{node} answers again")
PEER_SILENT = _declare("peer_silent", "suspect", WARNING, "{node} has been silent for {ms:d} ms")
PEER_SUSPECTED = _declare(
    "peer_suspected", "liveness", WARNING, "{node}: {before} -> suspect (suspected by {reporters})"
)
PEER_DOWN = _declare(
    "peer_down",
    "liveness",
    ERROR,
    "{node}: {before} -> down (suspected by {reporters})",
    logged_as=WARNING,
)
PEER_UP = _declare("peer_up", "liveness", INFO, "{node}: {before} -> up")
SENTINEL_NAMES = _declare(
    "sentinel_names", "sentinel", INFO, "the Sentinel port names {node}, at {address}"
)
SENTINEL_NAMES_NOBODY = _declare(
    "sentinel_names_nobody",
    "sentinel",
    WARNING,
    "the Sentinel port no longer names {before}, and knows of no other node that can serve",
)
PEER_RESTARTED = _declare(
    "peer_restarted", "incarnation", INFO, "{node} began incarnation {incarnation:d}"
)
PEER_RESTART_RELAYED = _declare(
    "peer_restart_relayed",
    "incarnation",
    INFO,
    "{node} began incarnation {incarnation:d} (reported by {source})",
)
INCARNATION_RAISED = _declare(
    "incarnation_raised",
    "incarnation",
    INFO,
    "the other nodes knew incarnation {incarnation:d} of this node, so it took a later one",
)
PROCESS_STALLED = _declare(
    "process_stalled",
    "stall",
    WARNING,
    "this process did not run for {ms:d} ms: it was paused, or the machine was busy",
)
CLOCK_AHEAD = _declare(
    "clock_ahead",
    "clock",
    ERROR,
    "this node's clock is {seconds:d} s ahead of its peers': correct the system time",
)
CLOCK_BEHIND = _declare(
    "clock_behind",
    "clock",
    ERROR,
    "this node's clock is {seconds:d} s behind its peers': correct the system time",
)
CLOCK_AGREES = _declare(
    "clock_agrees", "clock", INFO, "this node's clock agrees with its peers' again"
)

# ---- hints and anti-entropy --------------------------------------------------------------------

HINTS_DELIVERED = _declare(
    "hints_delivered",
    "hints",
    INFO,
    "all hints for {node} are delivered, {hints:d} since this node started",
)
HINTS_OUTDATED = _declare(
    "hints_outdated",
    "hints",
    INFO,
    "discarded {hints:hint} from an old copy of this disk, because the keys may have been "
    "deleted since",
)
HINTS_DAMAGED = _declare(
    "hints_damaged",
    "hints",
    WARNING,
    "dropped {hints:hint} for {owners} because of damage on this disk; anti-entropy repairs "
    "the keys",
)
HINTS_DROPPED = _declare(
    "hints_dropped", "hints", WARNING, "an operator dropped {hints:hint} for {node}"
)
PARTITION_REPAIRED = _declare(
    "partition_repaired",
    "repair",
    INFO,
    "partition {partition:d} with {node}: {repaired:d} of {compared:d} keys compared "
    "differed, {sent:d} bytes sent",
)
REPAIR_ABORTED = _declare(
    "repair_aborted",
    "repair",
    DEBUG,
    "repair of partition {partition:d} with {node} aborted at step {step}: {reason}",
)
REPAIR_LIMIT_ZERO = _declare(
    "repair_limit_zero",
    "repair",
    WARNING,
    "repair_bytes_per_s is 0, which stalls the repairs that this node starts; for no limit, give a "
    "large number",
)
REPAIR_PAUSED = _declare("repair_paused", "repair", INFO, "anti-entropy was paused by an operator")
REPAIR_RESUMED = _declare(
    "repair_resumed", "repair", INFO, "anti-entropy was resumed by an operator"
)

# ---- disks: full, replaced or damaged ----------------------------------------------------------

DISK_FULL = _declare(
    "disk_full",
    "disk",
    WARNING,
    "the disk is full; refusing new data until keys are deleted or space is added",
)
DISK_HAS_ROOM = _declare("disk_has_room", "disk", INFO, "the disk has room again")
UNCLEAN_SHUTDOWN = _declare(
    "unclean_shutdown",
    "amnesia",
    ERROR,
    "unclean shutdown with a durability weaker than fsync: this node may have lost recent writes",
    logged_as=WARNING,
)
DISK_NEW = _declare(
    "disk_new",
    "amnesia",
    ERROR,
    "the data directory of {node} is new, according to {source}; recovering from replicas",
    logged_as=WARNING,
)
DISK_OUTDATED = _declare(
    "disk_outdated",
    "amnesia",
    ERROR,
    "the data directory of {node} is an old copy that lacks {seconds:d} s of writes, "
    "according to {source}; recovering from replicas",
    logged_as=WARNING,
)
DISK_RESTORED = _declare(
    "disk_restored",
    "amnesia",
    ERROR,
    "the data directory is marked as restored: this node votes once it has caught up",
    logged_as=WARNING,
)
ROWS_REFILLED = _declare(
    "rows_refilled",
    "refill",
    INFO,
    "restored {rows:row} from replicas; anti-entropy fetches any others",
)
READS_READY = _declare(
    "reads_ready", "recovered", INFO, "ready for quorum reads in all its partitions"
)
VOTES_READY = _declare("votes_ready", "votes", INFO, "ready to vote in all its partitions")
RING_VOTES_READY = _declare(
    "ring_votes_ready", "votes", INFO, "ready to vote on ring changes after epoch {epoch:d}"
)
VOTES_WAIVED = _declare(
    "votes_waived",
    "votes",
    WARNING,
    "an operator accepted the loss of data in {partitions:partition}",
)
REGISTER_DAMAGED = _declare(
    "register_damaged", "votes", WARNING, "key {key} is damaged; fetching it from replicas"
)
REGISTERS_RECOVERED = _declare("registers_recovered", "votes", INFO, "recovered {keys:strong key}")
REGISTERS_PARTLY_RECOVERED = _declare(
    "registers_partly_recovered",
    "votes",
    WARNING,
    "recovered {keys:strong key}; {deferred:d} more are in partitions that have moved or are "
    "being refilled",
)
KEY_DAMAGED = _declare(
    "key_damaged",
    "unreadable",
    ERROR,
    "key {key} fails its checksum; fetching it from replicas",
    logged_as=WARNING,
)
KEY_WAIVED = _declare(
    "key_waived",
    "unreadable",
    ERROR,
    "an operator accepted the loss of key {key}",
    logged_as=WARNING,
)
KEY_DISCARDED = _declare(
    "key_discarded",
    "unreadable",
    ERROR,
    "no replica has key {key}; discarding the damaged copy",
    logged_as=WARNING,
)
KEYS_REPAIRED = _declare(
    "keys_repaired", "repaired", INFO, "every damaged key of this node is repaired"
)
RANGE_MISMATCH = _declare(
    "range_mismatch",
    "scrub",
    WARNING,
    "checksum mismatch in key range {leaf:d}: rows are missing or outdated",
)
TABLE_DAMAGED = _declare(
    "table_damaged",
    "damage",
    ERROR,
    "the table is damaged ({reason}); rebuilding it from its intact rows",
    logged_as=WARNING,
)
TABLE_REBUILT = _declare(
    "table_rebuilt", "damage", ERROR, "the table is rebuilt: {outcome}", logged_as=WARNING
)
ROWS_MISSING = _declare(
    "rows_missing",
    "damage",
    ERROR,
    "{partitions:partition} may have lost rows; refilling them from replicas",
    logged_as=WARNING,
)
ROWS_LOST = _declare(
    "rows_lost", "damage", ERROR, "rows are lost, and they have no replica: see kvctl check"
)
ROWS_WAIVED = _declare(
    "rows_waived",
    "damage",
    ERROR,
    "an operator accepted the loss of rows that had no replica",
    logged_as=WARNING,
)
REBUILD_WAITS = _declare("rebuild_waits", "damage", ERROR, "{reason}", logged_as=WARNING)
HISTORY_FAILED = _declare("history_failed", "history", WARNING, "{node}: {reason}")

# ---- the ring and its members ------------------------------------------------------------------

RING_CHANGED = _declare(
    "ring_changed",
    "ring",
    INFO,
    "ring epoch {epoch:d} has {members:member} and {moves:moving partition}",
)
RING_CHANGE_FAILED = _declare(
    "ring_change_failed", "decree", WARNING, "the ring could not be changed: {reason}"
)
RING_BUFFER_FULL = _declare(
    "ring_buffer_full",
    "ring",
    INFO,
    "dropped messages from {node}: they need a newer ring than this node has, and their "
    "buffer is full",
)
ORDER_INHERITED = _declare(
    "order_inherited", "outside", INFO, "this node takes the order {limit} = {value:d} from {node}"
)
JOIN_REQUESTED = _declare(
    "join_requested",
    "outside",
    INFO,
    "{node} at {address} waits to join: add it with kvctl cluster join",
)
STAGED_OVERFLOW = _declare(
    "staged_overflow",
    "staged",
    WARNING,
    "more than {limit:d} changes are staged, so the oldest are dropped: check kvctl cluster plan",
)
MOVES_BLOCKED = _declare(
    "moves_blocked",
    "moves",
    WARNING,
    "{partitions:partition} cannot move to {node}, which is down: start it, or run kvctl "
    "cluster cancel",
)
MOVES_RESUMED = _declare("moves_resumed", "moves", INFO, "moves no longer wait for {node}")
MEMBERS_LEAVE = _declare(
    "members_leave", "leave", INFO, "{nodes} has handed over all data, and leaves the cluster"
)
REMOVAL_FORCED = _declare(
    "removal_forced",
    "branch",
    ERROR,
    "an operator removed members by force; they cannot rejoin with their data (ring branch "
    "{branch})",
    logged_as=WARNING,
)
NODE_REMOVED = _declare(
    "node_removed",
    "removed",
    ERROR,
    "{node} is no longer a member of cluster {cluster}, as of epoch {epoch:d}. A removed "
    "member cannot rejoin with its data: to use this machine again, start it on an empty "
    "directory",
    logged_as=WARNING,
)
LEAVE_FINISHED = _declare(
    "leave_finished",
    "removed",
    INFO,
    "{node} has left cluster {cluster}, as of epoch {epoch:d}. To use this machine again, "
    "start it on an empty directory",
)
PROTOCOL_CHANGED = _declare(
    "protocol_changed", "protocol", INFO, "this node now uses member protocol {protocol:d}"
)

# ---- addresses ---------------------------------------------------------------------------------

ADDRESS_CHANGED = _declare("address_changed", "moved", INFO, "{node} has moved to {address}")
ADDRESS_TAKEN = _declare(
    "address_taken",
    "address",
    WARNING,
    "{node} cannot move to {address}, the address of {holder}: give it another address",
)
ADDRESS_CHANGE_WAITS = _declare(
    "address_change_waits", "address", WARNING, "a member waits to move to a new address: {reason}"
)
ADDRESS_INVALID = _declare(
    "address_invalid", "address", WARNING, "cannot connect to {node}: its address is invalid"
)
DUPLICATE_NODE = _declare(
    "duplicate_node",
    "address",
    WARNING,
    "a copy of {node}'s disk runs at {address}, and is refused: stop that process",
)
ADDRESS_CONFLICT = _declare(
    "address_conflict",
    "address",
    WARNING,
    "the wrong node answers at {address}, the address of {node}: {other}",
)
PEER_MISDIRECTED = _declare(
    "peer_misdirected",
    "address",
    WARNING,
    "{source} of this cluster looks for its member {node} at this address",
)
FOREIGN_PEER = _declare(
    "foreign_peer",
    "address",
    WARNING,
    "{source} of another cluster (id {cluster}) looks for its member {node} at this address",
)
FOREIGN_PEER_AT_LONE_NODE = _declare(
    "foreign_peer_at_lone_node",
    "address",
    WARNING,
    "{source} of another cluster (id {cluster}) looks for its member {node} at this address. "
    "If this node is that member, and has lost its disk: stop it, and start it on an empty "
    "directory with --join",
)
ADDRESS_UNRESOLVED = _declare(
    "address_unresolved", "address", WARNING, "{node} at {address}: {reason}"
)
CONNECTION_PROBLEM = _declare("connection_problem", "address", WARNING, "{reason}")

# ---- clients -----------------------------------------------------------------------------------

OVERLOADED = _declare(
    "overloaded",
    "overloaded",
    WARNING,
    "overloaded: requests queue for {ms:d} ms; refusing the excess",
)
OVERLOAD_ENDED = _declare("overload_ended", "relieved", INFO, "accepting all requests again")
FILES_RUNNING_OUT = _declare(
    "files_running_out",
    "connections",
    WARNING,
    "open files are running out: with {ceiling:d} of {limit:d} in use, Redis, memcached and "
    "DynamoDB clients are refused. Look for leaked connections (kvctl activity), or raise "
    "`ulimit -n`",
)
FILES_EXHAUSTED = _declare(
    "files_exhausted",
    "connections",
    WARNING,
    "the limit of {limit:d} open files is reached: new connections wait, also those of members and "
    "kvctl. Close leaked clients, or raise `ulimit -n`",
)
CLIENTS_NEAR_LIMIT = _declare(
    "clients_near_limit",
    "connections",
    WARNING,
    "nearly {limit:d} clients are connected, and further ones are refused. Look for leaked "
    "connections (kvctl activity)",
)
SLOW_CLIENT_CLOSED = _declare(
    "slow_client_closed",
    "unread",
    WARNING,
    "{client} did not read its replies for {seconds:d} s, and was disconnected",
)
SLOW_CLIENTS_CLOSED = _declare(
    "slow_clients_closed",
    "unread",
    WARNING,
    "{clients:d} clients did not read their replies for {seconds:d} s, and were disconnected",
)
SLOW_SUBSCRIBER_CLOSED = _declare(
    "slow_subscriber_closed",
    "pubsub",
    INFO,
    "the subscriber at {address} left more than {limit_mb:d} MB unread, and was disconnected",
)
SLOW_SUBSCRIBERS_CLOSED = _declare(
    "slow_subscribers_closed",
    "pubsub",
    INFO,
    "clients left {limit_mb:d} MB unread: disconnected {subscribers:d} of the subscribers",
)
SUBSCRIBERS_MISSED_MESSAGES = _declare(
    "subscribers_missed_messages",
    "pubsub",
    INFO,
    "disconnected {subscribers:subscriber} that may have missed messages: {reason}",
)
COMMAND_UNSUPPORTED = _declare(
    "command_unsupported",
    "unsupported",
    WARNING,
    "{command} is not supported: refused for {client}, {count:d} so far",
)
WRITE_TOO_LARGE = _declare(
    "write_too_large",
    "oversized",
    WARNING,
    "a write of a key that begins with {prefix} was too large, {count:d} so far: its client "
    "may go on with old data. Raise the limit (max_pair_bytes; kvctl up --max-pair)",
)
SCRIPT_TIMED_OUT = _declare(
    "script_timed_out",
    "script",
    WARNING,
    "a script was stopped after {seconds:g} s of processor time",
)
SCRIPT_CRASHED = _declare(
    "script_crashed", "script", WARNING, "a script crashed the Lua process or used up its memory"
)
TABLE_SETTINGS_IGNORED = _declare(
    "table_settings_ignored",
    "table",
    WARNING,
    "table {table}: stored, but not enforced: {settings}",
)
MESSAGE_HIT_BUG = _declare(
    "message_hit_bug",
    "nonsense",
    ERROR,
    "dropped a message from {sender}: {message}: a bug in kvnode, {report}",
)
MESSAGE_INVALID = _declare(
    "message_invalid",
    "nonsense",
    WARNING,
    "dropped an invalid message from {sender}: {message}: {reason}",
)
CLIENT_HIT_BUG = _declare(
    "client_hit_bug",
    "nonsense",
    ERROR,
    "a client was disconnected because of a bug in kvnode, {report}",
)

# ---- the audit trail ---------------------------------------------------------------------------

ADMIN_ACTION_REPEATED = _declare(
    "admin_action_repeated", "audit", INFO, "{user} ordered {action} ({count:d} times)"
)
ADMIN_ACTION = _declare("admin_action", "audit", INFO, "{user} ordered {action}")
COMMAND_STARTED = _declare("command_started", "audit", INFO, "{command}: started")
COMMAND_DONE = _declare("command_done", "audit", INFO, "{command}: done")
COMMAND_DELETED = _declare("command_deleted", "audit", INFO, "{command}: done, {result}")
COMMAND_OUTCOME = _declare("command_outcome", "audit", INFO, "{command}: {outcome}")

# ---- backups and injected faults ---------------------------------------------------------------

SNAPSHOT_DROPPED = _declare(
    "snapshot_dropped", "backup", INFO, "this node dropped its snapshot for a backup: {reason}"
)
RESTORE_STARTED = _declare("restore_started", "backup", INFO, "a restore begins at block {block:d}")
RESTORE_FINISHED = _declare(
    "restore_finished", "backup", INFO, "a restore has ended after {blocks:block}"
)
RESTORE_UNFINISHED = _declare(
    "restore_unfinished", "backup", WARNING, "a restore is not finished: this node refuses clients"
)
FAULT_STARTED = _declare(
    "fault_started", "fault", WARNING, "{id} {fault} is in force for {seconds:g} s"
)
FAULT_HEALED = _declare("fault_healed", "fault", INFO, "{id} {fault} is healed")
FAULT_EXPIRED = _declare("fault_expired", "fault", INFO, "{id} {fault} is over")

# ---- only in the log: before the node serves, as it stops, or too frequent to keep -------------

BOOTSTRAP_WAITS = _declare(
    "bootstrap_waits", "founding", WARNING, "the cluster is not bootstrapped yet: this is {state}"
)
BOOTSTRAP_FLAGS_DIFFER = _declare(
    "bootstrap_flags_differ",
    "founding",
    ERROR,
    "the cluster cannot be bootstrapped: this is {state}",
)
BOOTSTRAP_OTHER_CLUSTER = _declare(
    "bootstrap_other_cluster",
    "founding",
    WARNING,
    "a node of cluster {cluster} answers, which has no {node} at {address}",
)
ACCESS_REFUSED = _declare("access_refused", "refused", WARNING, "refused: {reason}")
ACCESS_REFUSED_REPEATEDLY = _declare(
    "access_refused_repeatedly", "refused", WARNING, "refused {count:d} times: {reason}"
)
NODE_STOPPED = _declare("node_stopped", "stop", INFO, "{node} stopped")
NODE_LEFT = _declare("node_left", "stop", INFO, "{node} has left the cluster")
NODE_FAILED_BY_FAULT = _declare(
    "node_failed_by_fault",
    "stop",
    ERROR,
    "a {operation} failed ({error}: an injected fault): restart the node, which ends its faults",
)
NODE_FAILED = _declare("node_failed", "stop", ERROR, "{reason}")

# ---- made by kvctl: the processes of a local cluster, and the console --------------------------

CLUSTER_STARTED = _declare("cluster_started", "operator", INFO, "all nodes were started")
CLUSTER_RESTARTED = _declare("cluster_restarted", "operator", INFO, "all nodes were started again")
CLUSTER_STOPPED = _declare("cluster_stopped", "operator", WARNING, "all nodes were stopped")
PROCESS_KILLED = _declare("process_killed", "operator", WARNING, "{node} was killed")
PROCESS_STOPPED = _declare("process_stopped", "operator", WARNING, "{node} was stopped")
PROCESS_WIPED = _declare("process_wiped", "operator", WARNING, "{node} was wiped")
PROCESS_PAUSED = _declare("process_paused", "operator", WARNING, "{node} was paused")
PROCESS_RESTARTED = _declare("process_restarted", "operator", INFO, "{node} was started again")
PROCESS_RESUMED = _declare("process_resumed", "operator", INFO, "{node} was resumed")
PROCESS_ENDED = _declare("process_ended", "ended", ERROR, "{node} ended: {reason}")
CONSOLE_COMMAND = _declare("console_command", "command", INFO, "$ {command}")
CONSOLE_COMMAND_FAILED = _declare(
    "console_command_failed", "command", INFO, "failed ({code:d}): {error}"
)
CONSOLE_LOAD_STOPPED = _declare("console_load_stopped", "command", INFO, "stopped: {command}")
CONSOLE_WRITE = _declare("console_write", "command", INFO, "{outcome}")
CONSOLE_NEW_CLUSTER = _declare(
    "console_new_cluster", "command", INFO, "a new cluster of {nodes:node} answers here"
)

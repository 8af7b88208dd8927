"""The commands that Redis has and this server lacks, in scripts or altogether.

Promises: a gap of ours can be told from a mistake of the client. Never: reports a word that is not
known to be a command: it may be a password that was typed in the wrong place.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from kvnode.fronts.redis.commands import PARENTS, SPECS, TOP

_MISSING = """
bitop geoadd geodist geohash geopos georadius georadius_ro georadiusbymember
georadiusbymember_ro geosearch geosearchstore hexpire hexpireat hexpiretime hgetdel hgetex hpersist
hpexpire hpexpireat hpexpiretime hpttl hsetex httl lastsave lolwut migrate pfadd pfcount pfmerge
sort sort_ro swapdb
"""
"""Those that a script of Redis may call."""
_NOT_IN_SCRIPTS = """
auth client config debug discard eval eval_ro evalsha evalsha_ro exec function hello multi psubscribe
punsubscribe quit reset role script ssubscribe subscribe sunsubscribe unsubscribe unwatch watch
"""
"""Commands of ours that Redis refuses to its scripts, too."""
_IN_SCRIPTS = frozenset((*TOP, *_MISSING.split())).difference(_NOT_IN_SCRIPTS.split())

_OTHERS = """
acl bgrewriteaof bgsave commandlog delex delifeq digest failover fcall fcall_ro hotkeys latency module
monitor msetex pfdebug pfselftest psync replconf replicaof restore-asking save sentinel shutdown
slaveof sync vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
waitaof xackdel xcfgset xdelex xnack
"""
"""Further commands of Redis and Valkey."""
_SUBCOMMANDS = """
addslots addslotsrange bumpepoch caching count-failure-reports debug delete delslots delslotsrange
doctor dump failover flushslots forget getkeysandflags getkeysinslot kill links load malloc-stats meet
myshardid pause purge replicas replicate reset restore rewrite saveconfig set-config-epoch setslot show
slaves slot-stats stats trackinginfo unblock unpause
"""
_NAMES = frozenset((*TOP, *_MISSING.split(), *_OTHERS.split()))
_OF_MODULE = re.compile(r"(bf|cf|cl|cms|ft|graph|json|tdigest|topk|ts)\.[a-z_]{1,20}")
_KEYSPACE_CHANNEL = re.compile(rb"__key(space|event|[*?\[])")
PROBES = frozenset(("client|capa", "client|maint_notifications", "module|list", "sentinel|masters"))
"""What libraries try as they connect, and do without."""
UNKNOWN_NAME = "(unknown)"
_WORD_BYTES = 32


def allowed_in_scripts_of_redis(word: bytes) -> bool:
    """Whether Redis would let a script call the command with this name."""
    return word.decode("latin-1").lower() in _IN_SCRIPTS


class ProbeRefusal(bytes):
    """The packed error for a probe. It does not count as an error of the client."""


def is_probe(command: Sequence[bytes]) -> bool:
    """Whether a command is one of `PROBES`."""
    return b"|".join(word[:_WORD_BYTES] for word in command[:2]).decode("latin-1").lower() in PROBES


def reported_name(command: Sequence[bytes]) -> str:
    """What to tell the operator of a command that has no row. Empty if it has one, or is a probe."""
    words = [word[:_WORD_BYTES].decode("latin-1").lower() for word in command[:2]]
    name, both = words[0], "|".join(words)
    if is_probe(command) or (both if name in PARENTS else name) in SPECS:
        return ""
    if name in PARENTS:
        is_known = words[1] in _SUBCOMMANDS.split()
        return f"{name.upper()} {words[1].upper() if is_known else UNKNOWN_NAME}"
    return name.upper() if name in _NAMES or _OF_MODULE.fullmatch(name) else UNKNOWN_NAME


def feature_in_settings(args: Sequence[bytes]) -> str:
    """The missing feature that a CONFIG SET turns on; empty if there is none."""
    for name, value in zip(args[::2], args[1::2], strict=False):
        if value and name.lower() == b"notify-keyspace-events":
            return "CONFIG SET notify-keyspace-events"
    return ""


def feature_in_subscription(name: str, channels: Sequence[bytes]) -> str:
    """The missing feature that a subscription waits for; empty if there is none."""
    if name in ("subscribe", "psubscribe") and any(map(_KEYSPACE_CHANNEL.match, channels)):
        return f"{name.upper()} to keyspace notifications"
    return ""

"""The commands that Redis has and this server lacks, in scripts or altogether.

Promises: a gap of ours can be told from a mistake of the client. Never: lists a command of a module.
"""

from __future__ import annotations

from kvnode.fronts.redis.commands import TOP

_MISSING = """
bitop geoadd geodist geohash geopos georadius georadius_ro georadiusbymember
georadiusbymember_ro geosearch geosearchstore hexpire hexpireat hexpiretime hgetdel hgetex hpersist
hpexpire hpexpireat hpexpiretime hpttl hsetex httl lastsave lolwut migrate pfadd pfcount pfmerge
sort sort_ro swapdb
"""
"""Those that a script of Redis may call."""
_NOT_IN_SCRIPTS = """
auth client config debug discard eval eval_ro evalsha evalsha_ro exec function hello multi psubscribe
punsubscribe quit reset script ssubscribe subscribe sunsubscribe unsubscribe unwatch watch
"""
"""Commands of ours that Redis refuses to its scripts, too."""
_IN_SCRIPTS = frozenset((*TOP, *_MISSING.split())).difference(_NOT_IN_SCRIPTS.split())


def allowed_in_scripts_of_redis(word: bytes) -> bool:
    """Whether Redis would let a script call the command with this name."""
    return word.decode("latin-1").lower() in _IN_SCRIPTS

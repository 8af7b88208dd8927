"""What a source says about itself: what it is, how old, and whether it is the current data."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from kvctl.client.errors import Invalid, KvError, Refused
from kvctl.facts.durations import span

if TYPE_CHECKING:
    from kvctl.migrate.server import RedisServer

FROM_AOF = (
    "import from the URL of its Redis, or the file of redis-cli --rdb dump.rdb. "
    "If that Redis is gone, start redis-server --appendonly yes beside a copy of the appendonlydir"
)
ALLOW_STALE = "--allow-stale reads it as it is"
UNKNOWN_TIME = "at an unknown time"
_AOF_BASE = re.compile(r".+\.\d+\.base\.rdb(\.gz)?")
_AOF_LOG = re.compile(r".+\.(\d+\.(base|incr)\.aof|aof\.manifest)(\.gz)?")


def _product(valkey_version: str | None, redis_version: str | None) -> str:
    return f"Valkey {valkey_version}" if valkey_version else f"Redis {redis_version or ''}".strip()


def _ago(seconds: float) -> str:
    return f"{span(max(seconds, 0) * 1000)} ago"


def replicated_from(server: RedisServer) -> str:
    """The address of a replica's primary; empty if the server is no replica."""
    about = server.primaries[0].about
    if about.get("role", "master") == "master":
        return ""
    return f"{about.get('master_host')}:{about.get('master_port')}"


def _is_detached(server: RedisServer) -> bool:
    return server.primaries[0].about.get("master_link_status", "up") != "up"


def describe_server(server: RedisServer) -> str:
    """What a server is, and how old its data may be."""
    first = server.primaries[0]
    about = first.about
    name = f"{_product(about.get('valkey_version'), about.get('redis_version'))} at {first.address}"
    if server.is_cluster:
        return f"{name}, a live cluster (primaries: {len(server.primaries)})"
    if not replicated_from(server):
        return f"{name}, a live primary"
    event, field = "last heard from", "master_last_io_seconds_ago"
    if _is_detached(server):
        event, field = "lost", "master_link_down_since_seconds"
    seconds = about.get(field, "")
    when = _ago(int(seconds)) if seconds.isdecimal() else UNKNOWN_TIME
    return f"{name}, a replica that {event} its primary {when}"


def require_current_server(server: RedisServer) -> None:
    """Raise `Refused` for a replica that does not follow its primary."""
    if _is_detached(server):
        text = "this replica is not connected to its primary, so it may lack any number of writes"
        raise Refused(text, f"import from the primary at {replicated_from(server)}; {ALLOW_STALE}")


def describe_snapshot(about: Mapping[str, str]) -> str:
    """What an RDB file is, and how old."""
    what = "the base of an append-only file" if about.get("aof-base") == "1" else "an RDB file"
    when = _ago(time.time() - int(about["ctime"])) if "ctime" in about else UNKNOWN_TIME
    return f"{what} of {_product(about.get('valkey-ver'), about.get('redis-ver'))}, saved {when}"


def describe_age(stated: object) -> str:
    """How long ago the time is that an export states. Only ISO 8601 with a zone is believed."""
    try:
        moment = datetime.fromisoformat(str(stated))
    except ValueError:
        return UNKNOWN_TIME
    return _ago(time.time() - moment.timestamp()) if moment.tzinfo else UNKNOWN_TIME


def require_current_snapshot(about: Mapping[str, str], path: Path) -> None:
    """Raise `Refused` for the base of an append-only file."""
    if about.get("aof-base") == "1" or _AOF_BASE.fullmatch(path.name):
        text = "this is only the base of an append-only file: it lacks all writes since its last rewrite"
        raise Refused(text, f"{FROM_AOF}. {ALLOW_STALE}")


def refuse_append_only(path: Path) -> None:
    """Raise `KvError` for an appendonlydir, and for its manifest and logs."""
    if path.is_dir():
        files = [*path.glob("*.aof"), *path.glob("appendonlydir/*.aof")]
        if any(_AOF_LOG.fullmatch(file.name) for file in files):
            raise KvError(f"{path} holds append-only files, which only Redis can replay", FROM_AOF)
    elif _AOF_LOG.fullmatch(path.name) and path.exists():
        raise Invalid(
            f"{path} is one part of an append-only file, which only Redis can replay", FROM_AOF
        )

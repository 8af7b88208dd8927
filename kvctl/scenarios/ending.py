"""The end of a run on a real cluster: wait until the copies are equal, then read what every owner
holds.

Promises: what cannot be read fails the run. Reads come last, because a read would repair what it
finds. Never: waits for ever.

    mended ─► hints drained, all roots equal, nobody unsure of its disk ─► explain each key ─► read it from all
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable

from kvctl.client import session as wire
from kvctl.client.blocking import IN_FLIGHT_MAX, Client
from kvctl.client.errors import KvError
from kvctl.client.session import Outcome
from kvctl.facts import conditions
from kvctl.facts.health import reports_of
from kvctl.scenarios.live import LiveGround
from kvnode.protocol.requests import ClientRequest, ClusterReport, Explain, Explained, Got
from kvnode.protocol.types import ALL, Record, decode_record
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.story import Replicas
from kvnode.sim.workloads.native import JUDGE, Ending

LOOK_S = 0.25
TRIES = 5
ANSWER_MS = 5_000
TOLD = ("present", "absent")


def quiet(ground: LiveGround, within_s: float) -> str:
    """Wait until all owners hold the same, without ordering a repair.

    Returns why they do not, as a sentence. Empty if they do.
    """
    client, end = ground.client, time.monotonic() + within_s
    since = 0.0
    while True:
        why = _unquiet(client)
        now = time.monotonic()
        if not why:
            since = since or now
            if now - since >= conditions.SETTLE_S:
                return ""
        elif now > end:
            return f"the cluster has not converged within {within_s:g} s: {why}"
        else:
            since = 0.0
        time.sleep(LOOK_S)


def _unquiet(client: Client) -> str:
    try:
        told: ClusterReport = client.admin.status(1.0, roots=True)
    except KvError as error:
        return error.message
    unsure = [report.id for report in reports_of(told) if report.recovering]
    return conditions.converged(told) or (
        f"{', '.join(unsure)} is still recovering its data" if unsure else ""
    )


def look(ground: LiveGround, keys: Collection[bytes], broken: list[Violation]) -> Ending:
    """Read what every owner holds of every key, and then what a read of all owners returns."""
    raw = {ground.key_of(key) for key in keys} | {
        item.key for item in ground.client.scan(ground.key_of(b""), thorough=True)
    }
    final: dict[bytes, Replicas] = {}
    left = sorted(raw)
    for _ in range(TRIES):
        final |= _replicas(ground.client, left)
        left = [key for key in left if key not in final]
    broken += [Violation("heals", key, "an owner did not report its copy") for key in left]
    return Ending(final, _reads(ground, sorted(final)), broken)


def _replicas(client: Client, keys: Iterable[bytes]) -> dict[bytes, Replicas]:
    """What the owners hold, for those keys whose owners all answered."""
    found: dict[bytes, Replicas] = {}
    told = _ask_all(client, keys, lambda rid, key: Explain(rid, key, ANSWER_MS))
    for key, outcome in told.items():
        if isinstance(outcome, Explained) and all(
            replica.state in TOLD for replica in outcome.replicas
        ):
            found[key] = {
                str(replica.node): decode_record(replica.record) if replica.record else ()
                for replica in outcome.replicas
            }
    return found


def _ask_all(
    client: Client, keys: Iterable[bytes], make: Callable[[int, bytes], ClientRequest]
) -> dict[bytes, Outcome | None]:
    pump, calls = client.admin.pump(), {}
    session = pump.session
    for key in keys:
        calls[key] = call = wire.Call(make(session.next_rid(), key), session.now + ANSWER_MS / 1000)
        session.start(call)
        while session.in_flight >= IN_FLIGHT_MAX:
            pump.turn(LOOK_S)
    pump.finish(calls.values())
    return {key: call.outcome for key, call in calls.items()}


def _reads(ground: LiveGround, keys: Iterable[bytes]) -> dict[bytes, Record]:
    """What a read of all owners returns, for those keys where it succeeds."""
    shown: dict[bytes, Record] = {}
    left = list(keys)
    for _ in range(TRIES):
        calls = []
        for key in left:
            name = key.removeprefix(ground.key_of(b""))
            calls.append(
                ground.get(name, ground.owners(name)[0], r=ALL, timeout_ms=ANSWER_MS, client=JUDGE)
            )
            ground.run_until(lambda: ground.clients.waiting < IN_FLIGHT_MAX, ANSWER_MS)
        for key, call in zip(left, map(ground.wait, calls), strict=True):
            if isinstance(call.result, Got):
                shown[key] = call.record
        left = [key for key in left if key not in shown]
    return shown

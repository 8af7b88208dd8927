"""What is wrong with the keys and certificates of running nodes, or soon will be. Pure."""

from __future__ import annotations

import time
from collections.abc import Iterator

from kvnode.config import CERTIFICATE_WARN_DAYS, keystate
from kvnode.protocol.reports import NodeReport

DAY_S = 86_400


def key_problems(report: NodeReport) -> Iterator[tuple[bool, str]]:
    """Whether clients are locked out by it already, and the problem. Nodes with the same problem
    give the same text.
    """
    state = {setting.name: setting.value for setting in report.settings}
    now = report.wall_ms // 1000
    certificates = {
        keystate.CERT_ENDS: "the certificate of the doors",
        keystate.CLIENT_CERT_ENDS: f"the certificate of {state.get(keystate.CLIENT_CERT)}",
    }
    for name, which in certificates.items():
        ends = state.get(name)
        if not isinstance(ends, int):
            continue
        if now > ends:
            yield name == keystate.CERT_ENDS, f"{which} expired on {_date(ends)}"
        elif ends - now < CERTIFICATE_WARN_DAYS * DAY_S:
            yield False, f"{which} expires on {_date(ends)}"
    begins = state.get(keystate.CERT_BEGINS)
    if isinstance(begins, int) and now < begins:
        yield True, f"the certificate of the doors is not valid before {_date(begins)}"
    if keystate.RELOAD_PROBLEM in state:
        yield False, f"the last reload failed, and {state[keystate.RELOAD_PROBLEM]}"
    if keystate.OTHER_CLUSTER_KEY in state:
        used, other = (
            str(state[n])[:8] for n in (keystate.CLUSTER_KEY, keystate.OTHER_CLUSTER_KEY)
        )
        yield False, f"the cluster's key is being changed: {used} is used, {other} is trusted too"


def _date(seconds: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(seconds))

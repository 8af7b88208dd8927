"""What `cluster throttle`, `cluster budget` and `hints throttle` share: an order to every node.

Promises: `default` returns each node to its own setting, also one of an older release. Never: counts
a node that did not answer as done.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvctl.cli.line.command import Ctl
    from kvctl.operate.orders import Obeyed
    from kvnode.protocol.orders import WorkLimit
    from kvnode.protocol.requests import ClientRequest

DEFAULT = "default"


def order_limit(
    ctl: Ctl,
    limit: WorkLimit,
    message: Callable[[int, int, bool], ClientRequest],
    value: int | None,
    *,
    field: str,
    outside: bool,
) -> Obeyed:
    """Send an order to the members, and show the result. None is the value `default`.

    field: the name of the value in JSON. outside: also to the nodes that wait to join.
    """
    from kvctl.facts.orders import DEFAULTS
    from kvctl.facts.shape import known
    from kvctl.operate.orders import obeyed, obeyed_view
    from kvnode.protocol.orders import setting_of

    cluster = ctl.look() if outside or value is None else None
    reports = [report for _, report in known(cluster) if report] if cluster else []
    settings = {str(report.id): setting_of(report, limit) for report in reports}

    def request(rid: int, node: str) -> ClientRequest:
        if value is not None:
            return message(rid, value, False)
        setting = settings.get(node)  # An older node knows no `reset`, and takes this value.
        return message(rid, limit.setting_in(DEFAULTS) if setting is None else setting, True)

    others = [node.member for node in cluster.outside] if cluster and outside else []
    result = obeyed(ctl.client().admin.ask_each(request, None, ctl.timeout_s, others))
    shown = value
    if value is None and len(in_force := set(result.done.values())) == 1:
        (shown,) = in_force
    ctl.show(obeyed_view(limit.command.replace(" ", "."), result, field, **{field: shown}))
    return result

"""The notes of `check` and `diagnose` about standing orders, and about limits that hold work back."""

from __future__ import annotations

from kvctl.facts.orders import held_work, standing_orders
from kvctl.facts.rules import NOTE, Finding
from kvctl.output import show
from kvnode.protocol.orders import REPAIR_PAUSE
from kvnode.protocol.requests import ClusterReport

HELD_BACK, ORDER = "held back", "order"
"""The names of the two notes."""


def order_notes(cluster: ClusterReport) -> list[Finding]:
    """A note for each limit that holds work back, and then one for each order.

    The pause of repair is a warning of the rule `repair age` already.
    """
    notes = [
        Finding(
            "held back",
            NOTE,
            held.text,
            held.advice,
            subjects=tuple(map(show, held.values)),
            evidence=(held.evidence,),
            variant=held.limit.name,
        )
        for held in held_work(cluster)
    ]
    notes += [
        Finding("order", NOTE, order.text, f"kvctl {order.limit.undo}", variant=order.limit.name)
        for order in standing_orders(cluster)
        if order.limit is not REPAIR_PAUSE
    ]
    return notes

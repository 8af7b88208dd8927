"""What the forms of the console ask for, as data, and the commands that come of it. Pure functions.

Promises: each kind names only the fields that it needs, each with its unit; a draft without a problem
becomes a complete kvctl command. Never: knows a widget that is on the screen.

    FAULT_KINDS ─► fault_kinds(nodes) ─► OrderForm ─► Draft ─► fault_command(draft) ─► kvctl fault delay n1 100ms
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvctl.console.actions import Action
from kvctl.console.widgets.orderform import Asked, Draft, Kind
from kvnode import config
from kvnode.protocol.faultkinds import FAULT_KINDS, FaultKind, FaultTarget

ALL, SCENARIO = "all", "scenario"
ADD, REPLACE = "add", "replace"
LASTS = Asked("for", "how long: 30s or 2m", f"{config.FAULT_FOR_MS // 1000}s")


def fault_kinds(nodes: Sequence[str], scenarios: Mapping[str, str]) -> dict[str, Kind]:
    """Return all faults for a cluster of these nodes, and the scenarios that can be run on it."""
    kinds = {name: Kind(row.about, _fields_of(row, nodes)) for name, row in FAULT_KINDS.items()}
    if scenarios:
        name = Asked(SCENARIO, choices=tuple(scenarios))
        kinds[SCENARIO] = Kind("Run a written series of faults, with load and a verdict.", (name,))
    return kinds


def _fields_of(kind: FaultKind, nodes: Sequence[str]) -> tuple[Asked, ...]:
    if kind.target is FaultTarget.SIDES:
        fields = [Asked("side", choices=tuple(nodes), many=True)]
    else:
        fields = [Asked("node", choices=tuple(nodes))]
    if kind.target is FaultTarget.LINK:
        fields.append(Asked("to", choices=(ALL, *nodes)))
    if amount := kind.amount:
        fields.append(Asked(amount.unit.value, f"{amount.about}: {amount.example}", amount.example))
    if kind.parts:
        fields.append(Asked("part", choices=kind.parts))
    if kind.has_duration:
        fields.append(LASTS)
    return tuple(fields)


def fault_command(draft: Draft, nodes: Sequence[str], cluster: str = "") -> Action:
    """Return the command of a complete draft. `cluster` is the name of the one on this machine."""
    values = draft.values
    if draft.kind == SCENARIO:
        where = ("--on", "cluster", "--name", cluster)
        return Action(("scenario", "run", values[SCENARIO], *where))
    kind = FAULT_KINDS[draft.kind]
    words = ["fault", kind.name]
    if kind.target is FaultTarget.SIDES:
        side = values["side"].split(",")
        words += [values["side"], ",".join(node for node in nodes if node not in side)]
    elif kind.target is FaultTarget.LINK and values["to"] != ALL:
        words.append(f"{values['node']}>{values['to']}")
    else:
        words.append(values["node"])
    if kind.amount:
        words.append(values[kind.amount.unit.value])
    if kind.parts:
        words += ["--part", values["part"]]
    if kind.has_duration:
        words += ["--for", values["for"]]
    return Action(tuple(words))


def change_kinds(members: Sequence[str], outside: Sequence[str]) -> dict[str, Kind]:
    """Return the changes of a cluster with these members, and these nodes that wait outside."""
    nobody = "no node is waiting to join: choose `add` first"
    old = Asked("node", choices=tuple(members))
    new = Asked("new", "" if outside else nobody, choices=tuple(outside))
    return {
        ADD: Kind("Starts one more node on this machine. It owns no data until it joins."),
        "join": Kind("A new node becomes a member, and takes its share of the data.", (new,)),
        "leave": Kind("A member hands all its data to the others, and leaves.", (old,)),
        REPLACE: Kind("A new node takes the place of a member.", (old, new)),
        "force-remove": Kind(
            "Removes a member that is gone for good, WITHOUT COPYING ITS DATA. The last resort.",
            (old,),
        ),
        "regroup": Kind("Gives each node few peers, so that more nodes serve more requests."),
    }


def change_command(draft: Draft) -> Action:
    """Return the command of a complete draft."""
    kind, values = draft.kind, draft.values
    if kind == ADD:
        return Action(("node", "add"))
    names = {"join": ("new",), REPLACE: ("node", "new"), "regroup": ()}.get(kind, ("node",))
    return Action(("cluster", kind, *(values[name] for name in names)))

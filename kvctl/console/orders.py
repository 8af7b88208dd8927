"""What the forms of the console ask for, as data, and the commands that come of it. Pure functions.

Promises: each kind names only the fields that it needs, each with its unit; a draft without a problem
becomes a complete kvctl command. Never: knows a widget that is on the screen.

    fault_kinds(nodes) ─► OrderForm ─► Draft ─► fault_command(draft) ─► kvctl fault delay n1 100ms
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvctl.console.actions import Action
from kvctl.console.widgets.orderform import Asked, Draft, Kind

ALL = "all"
PARTITION, SCENARIO = "partition", "scenario"
ADD, REPLACE = "add", "replace"
PROCESSES = {
    "kill": "SIGKILL, as in a crash: the node stops at once, and is started when the fault ends.",
    "stop": "SIGTERM: the node stops gracefully, and is started when the fault ends.",
    "pause": "SIGSTOP: the process stays, but answers nothing until the fault ends.",
    "wipe": "Kills the node and DELETES ITS DATA. It starts empty when the fault ends.",
}
DISKS = {
    "full-disk": "The next write fails as on a full disk, and the node stops.",
    "fail-fsync": "The next fsync fails, and the node stops.",
}
SHARES = {
    "drop": "A share of what a node sends is lost.",
    "duplicate": "A share of what a node sends arrives twice.",
    "reorder": "A share of what a node sends arrives after later messages.",
    "corrupt": "A share of what a node sends is damaged. The receivers must notice.",
}


def fault_kinds(nodes: Sequence[str], scenarios: Mapping[str, str]) -> dict[str, Kind]:
    """Return all faults for a cluster of these nodes, and the scenarios that can be run on it."""
    node = Asked("node", choices=tuple(nodes))
    to = Asked("to", choices=(ALL, *nodes))
    lasts = Asked("for", "how long: 30s or 2m", "30s")
    part = Asked("share", "of its messages: 30%", "30%")
    side = Asked("side", choices=tuple(nodes), many=True)
    kinds = {kind: Kind(about, (node, lasts)) for kind, about in PROCESSES.items()}
    kinds["restart"] = Kind("Stops the node gracefully, and starts it again.", (node,))
    kinds[PARTITION] = Kind(
        "A network partition between the marked nodes and all others. Clients reach both sides.",
        (side, lasts),
    )
    kinds["delay"] = Kind(
        "Everything that a node sends arrives later.",
        (node, to, Asked("time", "how much later: 100ms", "100ms"), lasts),
    )
    kinds |= {kind: Kind(about, (node, to, part, lasts)) for kind, about in SHARES.items()}
    slower = Asked("time", "how much longer: 200ms", "100ms")
    kinds["slow-disk"] = Kind("Each commit of a node takes longer.", (node, slower, lasts))
    kinds |= {kind: Kind(about, (node, lasts)) for kind, about in DISKS.items()}
    rots = Asked("part", choices=("value", "key", "page"))
    kinds["bitrot"] = Kind("Damages a node's table file. The node repairs it.", (node, rots))
    clock = Asked("clock", "ahead by 5s, or behind by -5s", "5s")
    kinds["skew"] = Kind("The clock of a node is wrong.", (node, clock, lasts))
    stale, items = Asked("time", "how stale: 2s", "2s"), Asked("rate", "items a second: 20", "20")
    kinds["lag"] = Kind("DynamoDB reads without ConsistentRead are stale.", (node, stale, lasts))
    kinds["throttle"] = Kind(
        "Limits the DynamoDB items per second that a node accepts.", (node, items, lasts)
    )
    if scenarios:
        name = Asked(SCENARIO, choices=tuple(scenarios))
        kinds[SCENARIO] = Kind("Runs a written series of faults, with load and a verdict.", (name,))
    return kinds


def fault_command(draft: Draft, nodes: Sequence[str], cluster: str = "") -> Action:
    """Return the command of a complete draft. `cluster` is the name of the one on this machine."""
    kind, values = draft.kind, draft.values
    if kind == SCENARIO:
        where = ("--on", "cluster", "--name", cluster)
        return Action(("scenario", "run", values[SCENARIO], *where))
    words = ["fault", kind]
    if kind == "bitrot":
        return Action((*words, values["node"], "--part", values["part"]))
    if kind == PARTITION:
        side = values["side"].split(",")
        words += [values["side"], ",".join(node for node in nodes if node not in side)]
    elif kind in SHARES or kind == "delay":
        to = values["to"]
        words += [values["node"] if to == ALL else f"{values['node']}>{to}"]
        words += [values["time" if kind == "delay" else "share"]]
    else:
        amount = {"slow-disk": "time", "skew": "clock", "lag": "time", "throttle": "rate"}.get(kind)
        words += [values["node"], *([values[amount]] if amount else ())]
    return Action((*words, *(("--for", values["for"]) if kind != "restart" else ())))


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

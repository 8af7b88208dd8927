"""The pages of the console. `SCREENS` holds those with a number, in the order of their numbers.

overview.py    whether the cluster takes reads and writes, and what is wrong
ring.py        all partitions; `partition.py` for one
nodes.py       all nodes; `node.py` for one
hints.py       hints that wait for their owners
repair.py      how replicas are compared and repaired
faults.py      faults, active and past
events.py      the events of all nodes
plots.py       latency, throughput, errors and hints over time
keys.py        the data browser; `key.py` for one, `item.py` for an item of a table
plan.py        changes of members
activity.py    hot keys, slow requests and clients; the largest keys
queues.py      lists and streams in use
play.py        two writers and one key
gossip.py      how news spreads; it has no number, like the next ones
evidence.py    a finding of the diagnosis, with its plots
compare.py     the nodes side by side, and their links
databases.py   the databases and tables to browse
contexts.py    the clusters to switch to
output.py      the commands of a demo, and what they printed
vnodes.py      four ways to place the same keys
"""

from __future__ import annotations

from kvctl.console.page import Page
from kvctl.console.screens.activity import ActivityScreen, LargestPage
from kvctl.console.screens.compare import ComparePage
from kvctl.console.screens.databases import DatabasesPage
from kvctl.console.screens.events import Events
from kvctl.console.screens.faults import Faults
from kvctl.console.screens.gossip import GossipPage
from kvctl.console.screens.hints import Hints
from kvctl.console.screens.keys import Keys
from kvctl.console.screens.nodes import Nodes
from kvctl.console.screens.overview import Overview
from kvctl.console.screens.plan import PlanScreen
from kvctl.console.screens.play import Play
from kvctl.console.screens.plots import Plots
from kvctl.console.screens.queues import QueuesScreen
from kvctl.console.screens.repair import Repair
from kvctl.console.screens.ring import RingScreen
from kvctl.console.screens.vnodes import VirtualNodes

SCREENS: dict[str, type[Page]] = {
    page.NAME: page
    for page in (
        Overview,
        RingScreen,
        Nodes,
        Hints,
        Repair,
        Faults,
        Events,
        Plots,
        Keys,
        PlanScreen,
        ActivityScreen,
        QueuesScreen,
        Play,
    )
}
SUBPAGES: dict[str, type[Page]] = {
    page.NAME: page for page in (GossipPage, VirtualNodes, DatabasesPage, LargestPage, ComparePage)
}
"""The pages that are opened by name, over the screen that is open."""

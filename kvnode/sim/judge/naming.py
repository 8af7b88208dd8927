"""The claims on what Sentinel ports name. They rest on the real state of machines and links.

Promises: a claim is made only once that state has been the same for `SETTLES_MS`. Never: looks at what a
node believes about its peers.

    names_serving_node      a node with a majority names one that has a majority too, and the fittest in reach
    names_agree             two such nodes in contact name the same one
    minority_names_nobody   a node without a majority names nobody
    name_is_kept            once all agree, nobody names another node while the named one is fit, and has a quick
                            disk and all its links
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from msgspec import Struct

from kvnode.protocol.liveness import Fitness
from kvnode.protocol.ring import majority
from kvnode.protocol.types import NodeId
from kvnode.sim.judge.check import Violation

SETTLES_MS = 4_000
"""A silent node is given up after 2.25 s, and a first choice may take another second."""
Names = Mapping[NodeId, NodeId | None]
"""Each running member with the port -> the node that it names."""


class ClusterState(Struct, frozen=True, kw_only=True):
    """The truth at one moment."""

    members: int
    running: dict[NodeId, tuple[int, int, Fitness]]
    """Member -> its boot, its disk, and how fit it would be with a majority."""
    ports: frozenset[NodeId]
    """Those of them with the port."""
    links: frozenset[tuple[NodeId, NodeId]]
    """The pairs of them that reach each other, in both orders."""
    hampered: frozenset[NodeId] = frozenset()
    """Those of them that have a slow disk, or lack a link to another of them. Another node may serve better."""
    is_clear: bool
    """False where the rule promises nothing: while frames are late or lost, or where a cut link may be
    bridged by a member without the port."""

    def contacts(self, node: NodeId) -> set[NodeId]:
        """The members that a node reaches, and itself."""
        return {node, *(peer for peer in self.running if (node, peer) in self.links)}

    def has_majority(self, node: NodeId) -> bool:
        """Whether those are a majority."""
        return node in self.running and len(self.contacts(node)) >= majority(self.members)

    def fitness(self, node: NodeId | None) -> Fitness:
        """How well a node can serve the clients that are sent to it."""
        if node is None or node not in self.ports or not self.has_majority(node):
            return Fitness.UNFIT
        return self.running[node][2]


class NamingChecker:
    """Is shown the truth and the names, many times a second."""

    def __init__(self) -> None:
        self._states: list[tuple[float, ClusterState]] = []
        """Each with the time at which it began: the present one, and those of the last `SETTLES_MS`."""
        self._agreed: NodeId | None = None
        self.judged = 0
        """How often the state had settled."""

    def observe(self, now_ms: float, state: ClusterState, names: Names) -> Iterator[Violation]:
        """What is wrong at this moment."""
        states = self._states
        if not states or states[-1][1] != state:
            states.append((now_ms, state))
        while len(states) > 1 and states[1][0] <= now_ms - SETTLES_MS:
            del states[0]
        if self._agreed is not None and not self._has_stayed_fit(self._agreed):
            self._agreed = None
        for node, named in names.items():
            if self._agreed is not None and named not in (None, self._agreed):
                text = f"{node} names {named}, although {self._agreed} has served all the time"
                yield Violation("name_is_kept", node.encode(), text)
        if state.is_clear and now_ms >= states[-1][0] + SETTLES_MS:
            self.judged += 1
            yield from _settled(state, names)
            if len(named_nodes := set(names.values()) - {None}) == 1:
                self._agreed = named_nodes.pop()

    def _has_stayed_fit(self, node: NodeId) -> bool:
        """Whether it has been fit lately, in one boot and with the same majority."""
        states = [state for _, state in self._states]
        if not all(state.is_clear and state.fitness(node) == Fitness.FIT for state in states):
            return False
        if any(node in state.hampered for state in states):
            return False
        lasting = {
            peer
            for peer in set.intersection(*(state.contacts(node) for state in states))
            if len({state.running[peer][:2] for state in states}) == 1
        }
        return node in lasting and len(lasting) >= majority(max(s.members for s in states))


def _settled(state: ClusterState, names: Names) -> Iterator[Violation]:
    for node, named in names.items():
        key = node.encode()
        if not state.has_majority(node):
            if named is not None:
                yield Violation("minority_names_nobody", key, f"{node} names {named}")
            continue
        best = max(map(state.fitness, state.contacts(node)))
        if state.fitness(named) < best or (named is not None and not state.fitness(named)):
            text = f"{node} names {named}, which is {state.fitness(named).name}, beside {best.name}"
            yield Violation("names_serving_node", key, text)
        for peer in sorted(state.contacts(node) & names.keys()):
            if state.has_majority(peer) and names[peer] != named:
                text = f"{node} names {named}, and {peer} names {names[peer]}"
                yield Violation("names_agree", key, text)

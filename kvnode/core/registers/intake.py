"""The intake: judges a request in mode `strong` before a round begins.

Promises: what is refused here left no trace, and its client is told so. Never: asks another node.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.registers.proposal import Refusal
from kvnode.core.registers.proposer import Proposer
from kvnode.core.registers.round import Round, no_majority, poll_for, refuse
from kvnode.core.registers.rules import is_plain, name_problem, strong_problem
from kvnode.core.state.local import Local
from kvnode.core.state.modes import eventual_here
from kvnode.core.state.ports import Redirect
from kvnode.protocol.messages import Error, Get, Put
from kvnode.protocol.types import Address, NodeId


class Intake:
    """Lets requests in."""

    def __init__(self, local: Local, proposer: Proposer, to_eventual: Redirect) -> None:
        self._local = local
        self._proposer = proposer
        self._to_eventual = to_eventual
        self._named_ms_max = max(local.settings.write_deadline_ms, 2 * config.BALLOT_LIFE_MS)
        """How old the name of a write may be."""

    def on_request(self, client: Address, ask: Get | Put, peers: tuple[NodeId, ...]) -> None:
        """Read or write a register for a client. peers: the key's other owners."""
        local, proposer = self._local, self._proposer
        if type(ask) is Put and local.batch_from <= proposer.load < config.STRONG_MAX:
            ms = self._batched_ms(ask)
            if ms > 0 and proposer.batches.takes_new(client, ask, (local.me, *peers), ms):
                return None
        refusal = self._problem(ask)
        if refusal is not None:
            return refuse(local, client, ask, *refusal)
        partition = local.routes.partition(ask.key)
        poll = poll_for(local.routes, partition)
        avoided = local.peers.avoided
        out = [peer for peer in peers if peer in avoided] if avoided else []
        if not local.standing.votes(partition):
            out.append(local.me)
        if out and not poll.suffice([node for node in poll.members if node not in out]):
            if ask.follow and eventual_here(local, ask.key):
                deadline = local.now + local.settings.lasts(ask.timeout_ms)
                return self._to_eventual(client, ask, deadline)
            text = no_majority(poll.need, poll.members, out)
            hint = "kvctl check" if local.me in out else "kvctl status"
            return refuse(local, client, ask, Error.UNAVAILABLE, text, hint)
        timeout = min(ask.timeout_ms or local.settings.deadline_ms, config.BALLOT_LIFE_MS)
        if isinstance(ask, Put) and ask.deadline:
            # Its sender goes on after that time, and this round must not undo its next write.
            timeout = min(timeout, ask.deadline - local.steady)
        one = Round(
            client=client,
            ask=ask,
            started=local.now,
            deadline=local.now + timeout,
            poll=poll,
            epoch=local.routes.epoch,
            answers=[] if ask.story else None,
        )
        overload = self._overload(one)
        if overload:
            return refuse(local, client, ask, Error.OVERLOADED, overload)
        return self._proposer.begin(one)

    def _batched_ms(self, ask: Put) -> int:
        """How long a write may take, if it and this node are fit for a batch; else at most 0."""
        local, standing = self._local, self._local.standing
        if standing.refusal or standing.voteless or local.peers.avoided or local.routes.pending:
            return 0
        if not is_plain(ask, local.settings.max_pair_bytes, local.clock.wall):
            return 0
        ms = ask.timeout_ms or local.settings.deadline_ms
        if ask.deadline and ask.deadline - local.steady < ms:
            ms = ask.deadline - local.steady
        return ms if ms < config.BALLOT_LIFE_MS else config.BALLOT_LIFE_MS

    def _problem(self, ask: Get | Put) -> Refusal | None:
        """What is wrong with the request, or with this node."""
        local = self._local
        problem = strong_problem(ask, local.settings.max_pair_bytes)
        if problem:
            return Error.INVALID, problem, ""
        if isinstance(ask, Put) and ask.deadline and local.steady > ask.deadline:
            return Error.REFUSED, "it came after its deadline, by this node's clock", ""
        if local.standing.refusal:
            return Error.REFUSED, local.standing.refusal, "kvctl check"
        problem = name_problem(ask, local.wall, self._named_ms_max)
        if problem:
            return Error.REFUSED, problem, "try again: the client learns the time anew"
        return None

    def _overload(self, one: Round) -> str:
        """Why this node has too much to do for one more round; empty if it has not."""
        if self._proposer.load >= config.STRONG_MAX:
            return f"{config.STRONG_MAX} rounds are under way here"
        if isinstance(one.ask, Put) and self._proposer.full(one):
            return "too many writes of this key wait here"
        return ""

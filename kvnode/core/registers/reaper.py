"""The register reaper: drops deleted registers, once nothing can bring back what was deleted.

Promises: a register is dropped only after every owner has said twice that it holds exactly this
tombstone and has promised nothing since; between the two, all earlier ballots have died. Each owner
drops exactly that tombstone, and takes no lower ballot for it afterwards. What the tombstone covers
outside the register stays deleted. Never: reaps while an owner is out of reach, or because of its
age alone. Input: deleted registers (from the scrubber), ReapRegister, RegisterReapAnswer, ticks.

    first owner ─ ReapRegister(drop=False) ─► all owners: "exactly that, and nothing promised since"
                  ... wait for twice the longest life of a ballot ...
                ─ ReapRegister(drop=False) ─► all owners: "still so"
                ─ ReapRegister(drop=True)  ─► all owners drop it, and raise the floor
    An owner that misses the last message gives the tombstone back by a repair. It is reaped again

Why must all owners agree? One that was away may still hold the old value, which would outlive a
tombstone that only a majority has. Why twice? A proposer that was outbid takes "nothing is there" as
proof that its write was never chosen, and makes it again: it must have given up before. Why a floor?
After two of three owners have dropped the tombstone, a new value must be above the one that the
third still has. `tests/sim/registers/test_register_reaping.py` breaks each of the three.

Versions that slipped in beside the register (`worlds.py`) may be covered by the tombstone. So an
owner that has any, or may get any from a hint, makes the tombstone one of them before it drops the
register. There `healing/reaper.py` takes care of it.

See Rystsov, "CASPaxos" (2018) §3.1, and docs/cases.md 19.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.state.floors import note_reaped, raise_floor
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import Register, decode_register
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.protocol.consensus import ReapRegister, RegisterReapAnswer
from kvnode.protocol.types import (
    NO_BALLOT,
    Ballot,
    Millis,
    NodeId,
    WallMillis,
    decode_record,
    expired,
    time_to_wall,
)


class RegisterBurial(Struct, gc=False):
    """A deleted register whose owners are being asked."""

    key: bytes
    ballot: Ballot
    waiting: set[NodeId]
    due: Millis
    """When the owners must have answered."""
    again_at: Millis = 0
    """When they are asked for the second time; 0 until all have answered the first time."""
    second: bool = False
    """Whether they have been asked for the second time."""


class RegisterReaper:
    """Reaps the registers of the partitions that this node is the first owner of."""

    def __init__(
        self,
        local: Local,
        *,
        unsettled: Callable[[int], str],
        hints_since: Callable[[], WallMillis],
        left_over: Callable[[], bool],
        expire: Callable[[bytes], None],
    ) -> None:
        """`unsettled`: why nothing may be forgotten in this partition now; empty where its owners
        are settled. `hints_since`: no member keeps a hint that is older than this. `left_over`:
        whether any member may still have a copy of a partition that it does not own any more.
        `expire` has the deletion of an expired value decided.
        """
        self._hints_since = hints_since
        self._left_over = left_over
        self._expire = expire
        self._local = local
        self._unsettled = unsettled
        self._outbox = local.outbox
        self._rids = local.questions.asker()
        self._seen: bytes = b""
        """The last key that was looked at for a promise without a value."""
        self._next_look: Millis = 0.0
        self._burials: dict[bytes, RegisterBurial] = {}
        """Key -> its burial. Invariant: its owners are being asked, or will be for the second time;
        else the register would never be reaped."""
        self._asked: dict[int, RegisterBurial] = {}
        """Request id -> the burial whose owners are being asked. Invariant: it is in `_burials`."""

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners now: those that were asked may not be all."""
        partition = self._local.routes.partition
        self._burials = {k: b for k, b in self._burials.items() if partition(k) not in changed}
        self._asked = {rid: b for rid, b in self._asked.items() if partition(b.key) not in changed}
        assert not any(partition(key) in self._local.routes.pending for key in self._burials), (
            "a register would be dropped while its partition moves"
        )

    def why(self, key: bytes) -> str:
        """Why this register is still here; empty if it is not deleted, or may be reaped."""
        local = self._local
        try:
            died = died_at(decode_register(self._outbox.register(key)))
        except Unreadable:
            return ""
        if died is None:
            return ""
        left = died + local.settings.grace_ms - local.wall
        if left > 0:
            return f"it is younger than the grace: {left // 1000} s are left"
        return (
            f"every owner must hold just this, and still after {config.BALLOTS_DEAD_MS // 1000} s"
        )

    # ---- the first owner's side ------------------------------------------------------------

    def on_dead(self, key: bytes) -> None:
        """The scrubber met a register that is deleted, or has a time to live: ask its owners, if
        this node is the first one.
        """
        local = self._local
        partition = local.routes.partition(key)
        try:
            # The scrubber reads the disk. This turn may have promised or accepted more.
            kept = self._outbox.register(key)
        except Unreadable:
            return None
        if not kept:
            return None
        register = decode_register(kept)
        if register.accepted == NO_BALLOT:
            return self._forget_promise(partition, key, register.promised)
        if local.routes.owners[partition][0] != local.me or not local.standing.votes(partition):
            return None
        # A clock that is known to be wrong must not delete what has hours to live.
        if register.value and expired(decode_record(register.value)[0], local.expires_by):
            return self._expire(key)
        if self._unsettled(partition) or self._left_over():
            return None
        if key in self._burials or len(self._burials) >= config.BURIALS_MAX:
            return None
        if self._is_just(register, register.accepted):
            self._burials[key] = burial = RegisterBurial(key, register.accepted, set(), 0.0)
            self._ask(burial)
        return None

    def _look_for_promises(self) -> None:
        """Look at a few registers for one that accepted nothing. A command that finds no key leaves
        such a one, and the scrubber may never come by: it is no entry of the hash tree.
        """
        try:
            page = self._outbox.registers(self._seen, b"", config.PROMISES_LOOKED_AT)
        except Unreadable:
            return
        self._seen = page[-1][0] if len(page) == config.PROMISES_LOOKED_AT else b""
        for key, kept in page:
            if kept and not is_hole(kept):
                register = decode_register(kept)
                if register.accepted == NO_BALLOT:
                    partition = self._local.routes.partition(key)
                    self._forget_promise(partition, key, register.promised)

    def _forget_promise(self, partition: int, key: bytes, promised: Ballot) -> None:
        """Drop a register that accepted nothing, once its ballot is dead. The floor keeps the
        promise for it.
        """
        if time_to_wall(promised.time) + config.BALLOTS_DEAD_MS < self._local.proven_wall:
            raise_floor(self._outbox, partition, promised)
            self._outbox.keep_register(key, b"")

    def _ask(self, burial: RegisterBurial) -> None:
        local = self._local
        burial.waiting = set(local.routes.peers[local.routes.partition(burial.key)] or ())
        burial.due = local.now + config.EXCHANGE_STEP_MS
        rid = self._rids.next()
        self._asked[rid] = burial
        self._tell(rid, burial, drop=False)
        if not burial.waiting:
            self._all_agree(rid, burial)

    def _tell(self, rid: int, burial: RegisterBurial, *, drop: bool) -> None:
        local = self._local
        for peer in local.routes.peers[local.routes.partition(burial.key)] or ():
            until = local.until(peer, config.BALLOT_LIFE_MS)
            epoch = local.routes.epoch_of(burial.key)
            order = ReapRegister(
                rid=rid,
                epoch=epoch,
                key=burial.key,
                ballot=burial.ballot,
                deadline=until,
                drop=drop,
            )
            # An ack: the others must not drop what may not be on this node's own disk yet.
            self._outbox.ack(peer, order)

    def on_register_reap_answer(self, sender: NodeId, told: RegisterReapAnswer) -> None:
        """An owner says whether it holds exactly that tombstone."""
        burial = self._asked.get(told.rid)
        if burial is None or sender not in burial.waiting:
            return self._local.ignore("register_reap_answer")
        if not told.same:
            return self._give_up(told.rid, burial)
        burial.waiting.discard(sender)
        return self._all_agree(told.rid, burial) if not burial.waiting else None

    def _all_agree(self, rid: int, burial: RegisterBurial) -> None:
        """All other owners hold exactly it. If this one does too, wait, or drop it the second time."""
        del self._asked[rid]
        try:
            own = decode_register(self._outbox.register(burial.key))
        except Unreadable:
            own = None
        if own is None or not self._is_just(own, burial.ballot) or self._left_over():
            del self._burials[burial.key]
        elif not burial.again_at:
            burial.again_at = self._local.now + config.BALLOTS_DEAD_MS
        else:
            assert burial.second
            del self._burials[burial.key]
            self._tell(self._rids.next(), burial, drop=True)
            self._drop(burial.key, burial.ballot)

    def _give_up(self, rid: int, burial: RegisterBurial) -> None:
        """It cannot be reaped yet. The scrubber will meet it again."""
        del self._asked[rid]
        del self._burials[burial.key]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if not self._burials and not self._asked:
            return
        asked = {burial.key for burial in self._asked.values()}
        later = {key for key, one in self._burials.items() if one.again_at and not one.second}
        assert asked | later == self._burials.keys(), (
            f"of {list(self._burials)} the owners of {asked} are asked, and of {later} again later"
        )

    def on_tick(self, now: Millis) -> None:
        """Give up registers whose owners do not answer; ask for the second time."""
        if now >= self._next_look:
            self._next_look = now + config.PROMISES_LOOK_MS
            self._look_for_promises()
        for rid, burial in list(self._asked.items()):
            if burial.due <= now:
                self._give_up(rid, burial)
        for burial in list(self._burials.values()):
            if 0 < burial.again_at <= now and not burial.second:
                burial.second = True
                self._ask(burial)

    # ---- the other owners' side ------------------------------------------------------------

    def on_reap_register(self, sender: NodeId, ask: ReapRegister) -> None:
        """Say whether this node holds exactly that tombstone, or drop it."""
        local = self._local
        partition = local.routes.partition(ask.key)
        if sender not in (local.routes.peers[partition] or ()):
            return local.ignore("reap_register")
        try:
            own = decode_register(self._outbox.register(ask.key))
        except Unreadable:
            return self._outbox.ack(sender, RegisterReapAnswer(ask.rid, same=False))
        sure = ask.deadline >= local.steady and local.standing.votes(partition)
        same = sure and self._is_just(own, ask.ballot)
        if not ask.drop:
            # An ack, because the tombstone may not be durable here yet.
            self._outbox.ack(sender, RegisterReapAnswer(ask.rid, same))
        elif same:
            self._drop(ask.key, ask.ballot)
        return None

    def _is_just(self, register: Register, ballot: Ballot) -> bool:
        """Whether the register is exactly that tombstone, is old enough by this node's clock, and
        has promised nothing since.
        """
        died = died_at(register)
        if died is None or not register.promised == register.accepted == ballot:
            return False
        return died + self._local.settings.grace_ms <= self._local.proven_wall

    def _drop(self, key: bytes, ballot: Ballot) -> None:
        """Drop a tombstone, or leave it for another time if it may cover versions here that cannot
        be read.
        """
        assert ballot != NO_BALLOT, f"{key!r} would be dropped, and no floor would stand for it"
        hinted = self._hints_since() <= time_to_wall(ballot.time) + config.CLOCK_AHEAD_MAX_MS
        try:
            if hinted or self._outbox.read(key) is not None:
                self._outbox.merge(key, decode_register(self._outbox.register(key)).value)
        except (Unreadable, msgspec.ValidationError):
            return
        partition = self._local.routes.partition(key)
        raise_floor(self._outbox, partition, ballot)
        note_reaped(self._outbox, partition, ballot)
        self._outbox.keep_register(key, b"")
        self._local.counters["registers_reaped"] += 1


def died_at(register: Register) -> WallMillis | None:
    """When a register was deleted; None if it is not."""
    record = decode_record(register.value) if register.value else ()
    if len(record) != 1 or record[0].value is not None:
        return None
    return time_to_wall(record[0].time)

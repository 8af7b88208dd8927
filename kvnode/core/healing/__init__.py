"""Healing: how owners that missed something come to hold it, and how deletions end.

If a put cannot reach an owner, another node, the fallback, keeps the record on its own disk as a
hint (`hintstore.py`); with no fallback left, the coordinator does. It drops the hint once the owner
has confirmed that it holds the record, or after hours once a majority of the owners do (`hints.py`).
A hint is passed on if its owner loses its place or its keeper leaves. It is dropped undelivered only
on an operator's order, if it is damaged, or if it comes from a backup and is older than the grace.

Anti-entropy finds what no hint covers: owners compare hash trees and send each other what differs.

A sweep finds tombstones. Once one is older than the grace, and no hint can bring its value back,
the first owner asks all others. If they hold exactly that tombstone, each erases it (`reaper.py`).

    hints.py         hinted handoff: keep, deliver, drop
    hintstore.py     the hints of this node; `hintqueue.py` is those for one owner
    antientropy.py   the side that asks in an exchange of hash trees; `exchange.py` is one of them
    leaflist.py      what that side tells of the keys in leaves that differ
    trace.py         what that side records of an exchange, for `kvctl explain` and the console
    throttle.py      how many bytes a second exchanges may send
    catchup.py       sends chosen registers to an owner that is behind, without a round
    responder.py     the side that answers
    schedule.py      when exchanges begin, and with whom
    differing.py     which pairs of owners are known to differ, and why
    roots.py         finds differences that nobody noticed, from a few bytes a partition
    agreement.py     since when all owners of a partition hold the same: what may be forgotten
    scrubber.py      reads everything now and then, so that no damage stays unseen
    oldrows.py       repairs damaged rows from the table that a rebuild has replaced
    reaper.py        drops a tombstone once no copy of what it deleted can come back. Mode `strong`
                     has a reaper of its own, in `core/registers`
    wiring.py        hands each of these what it needs of the others
"""

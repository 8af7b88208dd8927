"""Links: how a write of one key can depend on what other keys hold.

Promises: a linked write is made only if nobody has read or written its key since the link.
Never: makes anybody wait for longer than a few rereads, so a link needs no owner and no time limit.

    link b ─────────► read a ─────────► write b, if the link is whole
                  ▲
                  the write counts as made here: nobody has seen b since, and a had not changed

A link carries the value of a register on under a ballot that has `LINK_BIT`. Nobody reads such a
register in one trip. So whoever looks at it, or writes it, has a later ballot accepted, and that breaks
the link. It is whole for as long as its ballot is the last one that was accepted.

`fronts/transaction.py` is the other half, and docs/decisions/fronts.md says what faults do to a link.
"""

from __future__ import annotations

from kvnode.core.functions import GONE, Reply
from kvnode.core.functions.content import version_of
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.stored import content_of
from kvnode.core.functions.together import LINK, LINKED
from kvnode.core.registers.choice import deletion
from kvnode.core.registers.round import Round
from kvnode.protocol.messages import Get, Put
from kvnode.protocol.types import Ballot, Record


def is_link(ask: Get | Put) -> bool:
    """Whether a request asks for a link."""
    return isinstance(ask, Put) and ask.function == LINK


def without_write(one: Round, ask: Put, current: Record) -> Record | None:
    """What to propose for a link, or for a linked write whose link is broken; empty if nothing need
    be. Sets the reply of the round. None for a write that is to be made.
    """
    carried = current or deletion(one.ballot, {})
    reply: Reply = None
    if ask.function == LINK:
        reply = _name(one.ballot), _version(current), _version(carried)
    elif ask.function != LINKED or ask.args[:1] == (_name(one.accepted),):
        return None
    elif not (one.maybe_applied or ask.retry):
        # There is no proposal to undo, and a new one would break the link of whoever came after.
        carried = ()
    one.reply = (pack_reply(reply),)
    return carried


def _name(ballot: Ballot) -> bytes:
    return b"%x %x" % ballot


def _version(record: Record) -> bytes:
    return version_of(content_of(record[0]) if record else GONE)

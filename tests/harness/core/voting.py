"""Requests and answers between owners, for batches of one key."""

from kvnode.core.values.consensus import NOT_ACCEPTED, Register, decode_register, encode_register
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import KeyVote, Verdict, checksum_of


def prepare_of(rid, epoch, key, ballot, deadline):
    return m.PrepareRegisters(rid, epoch, deadline, [key], [epoch], ballot, [NOT_ACCEPTED], [0])


def accept_of(rid, epoch, key, ballot, record, deadline):
    register = encode_register(Register(ballot, ballot, record))
    checksum = checksum_of([key, register])
    return m.AcceptRegisters(rid, epoch, deadline, [key], [epoch], [register], checksum)


def register_in(request):
    (register,) = request.registers
    return decode_register(register)


def vote_yes(rid):
    return m.Votes(rid, [])


def vote_promised(rid, accepted, record):
    return m.Votes(rid, [KeyVote(0, Verdict.YES, accepted=accepted, record=record)])


def vote_outbid(rid, promised):
    return m.Votes(rid, [KeyVote(0, Verdict.OUTBID, promised)])


def put_stored(rid):
    """The answer to a `WriteBatch`."""
    return m.BatchAnswer(rid, 1, [])

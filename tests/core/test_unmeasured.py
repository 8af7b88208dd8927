"""What a node does with large values of other coordinators, and while it lags."""

from msgspec.structs import replace

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.due import lock_due
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import Verdict
from kvnode.protocol.types import Ballot, Intent
from tests.harness.core.hand import N2, WALL, blob, one
from tests.harness.core.trio import OLD, keep_register, newest, prepare


def test_a_prepare_without_copies_is_sent_only_so_many_values():
    hand = newest(settings=Settings(max_pair_bytes=1_000_000))
    hand.local.outbox.any_registers = True
    keys = [b"%d" % number for number in range(30)]
    for key in keys:
        keep_register(hand, key, value=replace(OLD, value=b"x" * 900_000))
    votes = one(N2, hand.say(N2, prepare(keys=keys)), m.Votes)
    assert list(votes.values) == keys[: config.MEASURED_KEYS]
    left = {keys[vote.place] for vote in votes.votes if vote.verdict == Verdict.OUTBID}
    assert left == {*keys} - {*votes.values}


def test_a_node_that_lags_admits_large_requests_one_at_a_time():
    memory = newest().local.memory
    memory.lagging = True
    assert memory.values.take("first", 1) and not memory.values.take("second", 1)
    assert memory.steps.take("first", 1) and memory.steps.take("second", 1)
    memory.lagging = False
    assert memory.values.take("second", 1)


def test_the_sweep_waits_as_long_as_a_large_transaction_has_announced_up_to_a_limit():
    def stale_after(announced_ms):
        ballot = Ballot(WALL << 16, 1)
        locked = replace(OLD, intent=Intent(1, ballot.time, b"k", WALL + announced_ms))
        return lock_due(encode_register(Register(ballot, ballot, blob(locked)))) - WALL

    assert stale_after(config.INTENT_WAIT_MS) == config.BALLOTS_DEAD_MS
    assert stale_after(config.LARGE_INTENT_MS) == config.LARGE_INTENT_MS
    assert stale_after(10**9) == config.LARGE_INTENT_MS + config.BALLOTS_DEAD_MS

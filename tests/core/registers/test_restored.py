"""A restored register, on an owner that has promised a ballot from after the restore's time."""

from __future__ import annotations

import pytest

from kvnode.core.values.consensus import decode_register
from kvnode.protocol.backup.restores import (
    BackupEntry,
    BackupValue,
    BeginRestore,
    RestoreBlock,
    RestoreProgress,
)
from kvnode.protocol.types import Ballot
from tests.harness.core.hand import CLIENT, N2
from tests.harness.core.trio import NOW, newest, prepare


def restored(promise):
    hand = newest()
    if promise:
        hand.say(N2, prepare(promise))
    progress = RestoreProgress("0" * 64, 7, NOW.time, 1, loading=True)
    block = RestoreBlock(2, 7, 0, (BackupEntry(b"a", BackupValue(b"v", 0, 0), ()),))
    hand.say(CLIENT, BeginRestore(1, progress), block)
    for _ in range(3):
        hand.wait(20)
        hand.commit()
    return decode_register(hand.store.register(b"a"))


@pytest.mark.parametrize("ahead_ms", [400, 30_000], ids=["in memory", "in its row"])
def test_all_owners_accept_under_one_ballot_and_each_keeps_out_what_it_has_promised(ahead_ms):
    promise = Ballot(NOW.time + (ahead_ms << 16), 9)
    plain, promised = restored(None), restored(promise)

    assert plain.value and (promised.accepted, promised.value) == (plain.accepted, plain.value)
    assert promised.promised > promise

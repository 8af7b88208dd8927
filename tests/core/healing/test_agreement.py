"""When the owners of a partition are known to hold the same, told exchange by exchange."""

from __future__ import annotations

from kvnode.core.healing.agreement import Agreement
from tests.harness.core.hand import N2, N3, Hand


def test_owners_agree_after_a_second_exchange_with_each_and_no_sooner() -> None:
    """What the last of them brought came after the exchange with the first one, which lacks it."""
    hand = Hand()
    local = hand.local
    hand.wait(1)
    agreement = Agreement(local)
    began = local.wall
    for round_ in (1, 2):
        assert agreement.since(0) == 0, f"they agree before round {round_}"
        for peer in (N2, N3):
            agreement.note(0, peer, local.wall, local.now)
        hand.wait(2 * local.settings.write_deadline_ms)
    assert agreement.since(0) == began

"""What a late write without a context may do beside many later versions."""

from kvnode import config
from kvnode.core.requests.rules import there_before
from kvnode.protocol.messages import Put
from kvnode.protocol.types import DEFAULT, EVENTUAL, Version


def test_a_late_delete_of_a_crowded_key_covers_what_was_there_and_a_put_is_refused() -> None:
    earlier = Version(1, 1_000 << 16, {}, b"old")
    later = [Version(2 + n, 9_000 << 16, {}, b"new") for n in range(config.BESIDE_LATE_MAX + 1)]

    def covered_by(value: bytes | None):
        put = Put(1, b"k", value, DEFAULT, EVENTUAL, 2_000, author=7, number=5_000 << 16)
        return there_before((earlier, *later), put, 0)

    assert covered_by(None) == {earlier.actor: earlier.time}
    assert covered_by(b"late") is None

"""The one error of a command for many keys speaks for all keys that failed."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from kvctl.cli.keys.convert import convert
from kvctl.cli.keys.write import delete_all
from kvctl.client.errors import Conflict, Indeterminate, Unavailable


@pytest.mark.parametrize(("applied", "text"), [("no", "were not"), ("maybe", "may not have been")])
def test_a_delete_reports_the_doubt_of_a_later_key(applied: str, text: str) -> None:
    ctl = Mock()
    later = Indeterminate("late", maybe_applied=applied == "maybe")
    ctl.writer().delete_many.return_value = {b"a": Unavailable("down"), b"b": later}
    with pytest.raises(Unavailable, match=f"2 keys {text} deleted") as raised:
        delete_all(ctl, [b"a", b"b"], None, None)
    assert raised.value.applied == applied


def test_a_conversion_reports_the_doubt_of_a_later_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvctl.cli.keys.convert.is_converted", lambda *_: False)
    ctl = Mock()
    later = Indeterminate("late", maybe_applied=True, acked=1)
    ctl.writer().convert.side_effect = [Conflict("differ"), later]
    with pytest.raises(Conflict) as raised:
        convert(ctl, ["a", "b"])
    assert (raised.value.applied, raised.value.acked) == ("maybe", 1)

"""`-o csv`: a spreadsheet shows keys and values, and computes none of them."""

from __future__ import annotations

import csv
import io
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.output import Table, View, show, write


def printed(value: str, header: bool | None = False, form: str = "csv") -> str:
    out = io.StringIO()
    write(
        View("scan", {}, Table(("KEY", "VALUE"), (("k", show(value)),))), form, out, header=header
    )
    return out.getvalue()


@pytest.mark.parametrize(
    "value", ["=1+1", "+1", "-1+1", "@SUM(A1)", " =1", "\uff1d1", "'x", "00123", "1.50", "1e5", "3-4", "1" * 16]
)  # fmt: skip
def test_what_a_spreadsheet_would_compute_or_convert_gets_an_apostrophe(value: str) -> None:
    assert printed(value) == f'"k","\'{value}"\n'
    assert printed(value, form="tsv") == f"k\t{value}\n"


@pytest.mark.parametrize("value", ["milk", "41", "-5", "2.5", "-", "", 'a,"b"', "a=b", "Grüße"])
def test_other_values_stand_as_they_are_below_a_header(value: str) -> None:
    rows = list(csv.reader(io.StringIO(printed(value, None))))
    assert rows == [["KEY", "VALUE"], ["k", value]]


@given(st.text(st.sampled_from('=+-@;," \t\r\nA(')), st.sampled_from(",;"))
def test_no_cell_is_a_formula_whichever_delimiter_is_assumed(value: str, delimiter: str) -> None:
    (row,) = csv.reader(io.StringIO(printed(value)), delimiter=delimiter)
    assert not any(re.match(r"\s*[=+@-]", cell) and cell not in ("-", "--") for cell in row)

"""CSV that is safe to open in a spreadsheet. Pure.

Promises: no cell becomes a formula, also where the spreadsheet splits at semicolons, and no key or
value becomes another number or a date. Such text gets an apostrophe before it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

_SIGNS = "=+\\-@\uff1d\uff0b\uff0d\uff20"
"""What begins a formula, and the wide forms of those characters."""
_FORMULA = re.compile(f"""(?:^|(?<=;))(?=[\\s"]*[{_SIGNS}'])""")
_HARMLESS = re.compile(r"--?|-?(0|[1-9][0-9]{0,10})(\.[0-9]{0,3}[1-9])?")
"""The mark of an empty cell, and numbers that a spreadsheet shows as they are written."""
_CONVERTED = re.compile(r"(?i)\s*([($]?[\d.,][\d.,:/\s%e+)-]*|true|false)\s*")
"""Text that a spreadsheet takes for a number, a date, a time or a truth value."""
DATA_COLUMNS = ("KEY", "VALUE")


def csv_line(cells: Sequence[str], columns: Sequence[str]) -> str:
    """One row, with every cell in quotes. The cells have no line breaks or control characters."""
    guarded = (_guarded(cell, name) for cell, name in zip(cells, columns, strict=False))
    return ",".join('"' + cell.replace('"', '""') + '"' for cell in guarded)


def _guarded(cell: str, column: str) -> str:
    if _HARMLESS.fullmatch(cell):
        return cell
    if column.upper() in DATA_COLUMNS and _CONVERTED.fullmatch(cell):
        return f"'{cell}"
    return _FORMULA.sub("'", cell)

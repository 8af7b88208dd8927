"""The columns of a table, each declared once: its title, its value, its text, and its layout.

Promises: a column is sorted by the value that it shows; an unknown value is `-`, and comes last.

    SIZES = TableFields[File](TableField("SIZE", lambda file: file.bytes, size, right=True), ...)
    KeyTable(SIZES.columns).show([SIZES.row(file.name, file) for file in files])
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeAlias, TypeVar

from msgspec import Struct

Cell: TypeAlias = str | tuple[str, str]
"""A text, or a text and the tone that it has in the console."""
Subject = TypeVar("Subject")
Form = Callable[[Any], Cell]


class Column(Struct, frozen=True):
    """A column of a table."""

    title: str
    right: bool = False
    most: int = 24
    """The greatest width. A flexible column takes all remaining room instead."""
    flex: bool = False
    rank: int = 0
    """Columns with the highest rank are left out first."""
    rare: bool = False
    """Whether the column is left out while all its cells are empty."""
    is_name: bool = False
    """Whether the column gets the free width first, and is cut in the middle."""


class Row(Struct, frozen=True):
    """The cells of a row, and the values to sort it by."""

    key: str
    cells: tuple[Cell, ...]
    order: tuple[object, ...] = ()
    """One value for each column; empty to sort by the text of the cells."""


class TableField[Subject]:
    """A column, and how it is filled."""

    def __init__(
        self,
        title: str,
        value: Callable[[Subject], Any],
        form: Form | None = None,
        *,
        order: Callable[[Subject], object] | None = None,
        **layout: Any,
    ) -> None:
        """`form` makes a cell of a value that is not one yet. `order` gives another value to sort by.
        `layout` has the options of `Column`.
        """
        self.column = Column(title, **layout)
        self._value = value
        self._form = form
        self._order = order

    def read(self, subject: Subject) -> tuple[Cell, object]:
        """The cell of a subject, and the value to sort it by."""
        value = self._value(subject)
        if value is None:
            return "" if self.column.rare else "-", None
        cell = self._form(value) if self._form else value
        if self._order is not None:
            return cell, self._order(subject)
        return cell, value if self._form else _untoned(cell)


class TableFields[Subject]:
    """All columns of a table."""

    def __init__(self, *fields: TableField[Subject]) -> None:
        self._fields = fields
        self.columns = tuple(field.column for field in fields)

    def row(self, key: str, subject: Subject) -> Row:
        """The row of a subject."""
        cells, order = zip(*(field.read(subject) for field in self._fields), strict=True)
        return Row(key, cells, order)

    def texts(self, subject: Subject) -> tuple[str, ...]:
        """The cells of a subject without their tones, for the command line."""
        return tuple(_untoned(field.read(subject)[0]) for field in self._fields)


def _untoned(cell: Cell) -> str:
    return cell if isinstance(cell, str) else cell[0]


def toned(form: Callable[[Any], str], tone: str) -> Form:
    """A form whose text has a tone, unless the value is zero."""
    return lambda value: (form(value), tone if value else "plain")

"""The columns of a table, each declared once: its title, its value, its text, and its layout.

Promises: a column is sorted by the value that it shows; an unknown value is `-`, and comes last.

    SIZES = TableFields[File](TableField("SIZE", lambda file: file.bytes, size, right=True), ...)
    KeyTable(SIZES.columns).show([SIZES.row(file.name, file) for file in files])
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from kvctl.console.widgets.table import Column, Row
from kvctl.console.widgets.tones import Cell, text_of

Subject = TypeVar("Subject")
Form = Callable[[Any], Cell]


class TableField(Generic[Subject]):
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
        return cell, value if self._form else text_of(cell)


class TableFields(Generic[Subject]):
    """All columns of a table."""

    def __init__(self, *fields: TableField[Subject]) -> None:
        self._fields = fields
        self.columns = tuple(field.column for field in fields)

    def row(self, key: str, subject: Subject) -> Row:
        """The row of a subject."""
        cells, order = zip(*(field.read(subject) for field in self._fields), strict=True)
        return Row(key, cells, order)


def toned(form: Callable[[Any], str], tone: str) -> Form:
    """A form whose text has a tone, unless the value is zero."""
    return lambda value: (form(value), tone if value else "plain")

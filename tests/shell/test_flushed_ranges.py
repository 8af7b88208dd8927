"""A range is read while a flushed memtable gives up its rows, slice by slice."""

from __future__ import annotations

from kvnode.core.values.order import span_after
from kvnode.core.values.rowpages import RowPage, record_page, register_page
from kvnode.core.values.versions import held_of
from kvnode.protocol.types import Version
from kvnode.shell.disk.memtable import Memtable


def test_rows_that_the_next_memtable_has_replaced_are_passed_over() -> None:
    frozen, held = Memtable(), held_of((Version(1, 1, {}, b"v"),))
    for key in (b"a", b"b", b"c"):
        frozen.records[key], frozen.registers[key] = held, b"register"
        frozen.order.fresh.append(key)
        frozen.register_order.fresh.append(key)
    frozen.rewritten.append(b"b")
    frozen.rewritten_registers.append(b"b")

    frozen.drop_rewritten()

    span = span_after(b"", b"")
    assert record_page(frozen.order, frozen.records, span, 2) == RowPage({b"a": held.blob}, b"b")
    registers = register_page(frozen.register_order, frozen.registers, span, 2)
    assert registers == RowPage({b"a": b"register"}, b"b")

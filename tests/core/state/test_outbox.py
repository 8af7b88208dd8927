"""The outbox: what a turn owes the world, and reading through what is not durable yet."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.state.outbox import Outbox
from kvnode.core.state.spans import read_span
from kvnode.core.values.order import span_after
from kvnode.core.values.versions import Held, held_of
from kvnode.protocol.messages import ReplicaSame
from tests.harness.cases import many
from tests.harness.core.hand import CLIENT, N1, N2, DictStore, version

LAWS = settings(max_examples=many(50, 150), deadline=None, print_blob=True)


def held(number: int, size: int = 1) -> Held:
    """The `number`th thing held of some key."""
    return held_of((version(1, number, value=b"v" * size),))


def test_a_turn_hands_out_sends_writes_and_acks_and_begins_the_next() -> None:
    """The contract with the shell: sends leave, writes are committed, acks leave."""
    outbox = Outbox(DictStore(), N1)
    outbox.send(N2, ReplicaSame(1))
    outbox.ack(CLIENT, ReplicaSame(2))
    outbox.send(N2, ReplicaSame(3))
    outbox.ack(CLIENT, ReplicaSame(4))
    outbox.write(b"k", held(1))

    turn = outbox.take()

    assert turn.number == 1
    assert turn.sends == {N2: [ReplicaSame(1), ReplicaSame(3)]}
    assert turn.acks == {CLIENT: [ReplicaSame(2), ReplicaSame(4)]}
    assert turn.writes == {b"k": held(1)}
    assert turn
    empty = outbox.take()
    assert empty.number == 2
    assert not empty


def test_a_read_sees_the_writes_of_its_turn_and_says_that_they_are_volatile() -> None:
    """Two puts of one key in one turn: the second must see the first
    (docs/internals/requests.md "Actors").
    """
    store = DictStore()
    store.write({b"k": held(1)})
    outbox = Outbox(store, N1)
    assert (outbox.read(b"k"), outbox.volatile) == (held(1), False)
    outbox.write(b"k", held(2))
    assert (outbox.read(b"k"), outbox.volatile) == (held(2), True)
    assert (outbox.read(b"other"), outbox.volatile) == (None, False)


def test_a_read_sees_the_newest_of_the_turns_still_being_committed() -> None:
    """Two turns may be in the disk's hands; what they wrote is visible, and volatile until
    durable.
    """
    store = DictStore()
    outbox = Outbox(store, N1)
    for number in (1, 2):
        outbox.write(b"k", held(number))
        outbox.write(b"k%d" % number, held(number))
        assert outbox.take().number == number

    assert (outbox.read(b"k"), outbox.volatile) == (held(2), True)
    assert (outbox.read(b"k1"), outbox.volatile) == (held(1), True)

    store.apply({b"k": held(1), b"k1": held(1)})
    outbox.committed(1)
    assert (outbox.read(b"k1"), outbox.volatile) == (held(1), False)
    assert (outbox.read(b"k"), outbox.volatile) == (held(2), True)

    store.apply({b"k": held(2), b"k2": held(2)})
    outbox.committed(2)
    assert (outbox.read(b"k"), outbox.volatile) == (held(2), False)


def test_a_reply_that_shows_what_is_not_durable_is_an_ack() -> None:
    """Replica merges v, answers a read, crashes: nobody may have counted it
    (docs/internals/requests.md "Reads").
    """
    outbox = Outbox(DictStore(), N1)
    outbox.reply(CLIENT, ReplicaSame(1), volatile=True)
    outbox.reply(CLIENT, ReplicaSame(2), volatile=False)
    turn = outbox.take()
    assert turn.acks == {CLIENT: [ReplicaSame(1)]}
    assert turn.sends == {CLIENT: [ReplicaSame(2)]}


_keys = st.sampled_from([b"a", b"b", b"c", b"ca", b"cb", b"d", b"e"])
_layers = st.lists(st.sets(_keys), min_size=3, max_size=3)


@given(_layers, _keys | st.just(b""), st.sampled_from([b"", b"c", b"zz"]), st.integers(1, 8))
@LAWS
def test_a_scan_sees_one_store_whatever_is_durable(
    layers: list[set[bytes]], after: bytes, prefix: bytes, limit: int
) -> None:
    """Rows on disk, rows being committed and rows of this turn: in byte order, the newest of each
    key.
    """
    store = DictStore()
    outbox = Outbox(store, N1)
    store.apply({key: held(1) for key in layers[0]})
    for key in layers[1]:
        outbox.write(key, held(2))
    outbox.take()
    for key in layers[2]:
        outbox.write(key, held(3))

    span = span_after(after, prefix)
    page = read_span(outbox, span, limit, records=True)

    truth = (
        {k: held(1) for k in layers[0]}
        | {k: held(2) for k in layers[1]}
        | {k: held(3) for k in layers[2]}
    )
    wanted = [(k, truth[k].blob) for k in sorted(truth) if k > after and k.startswith(prefix)]
    assert list(page.records.items()) == wanted[:limit]
    assert page.end or len(wanted) == len(page.records)
    assert outbox.changes_records(span) == any(
        k > after and k.startswith(prefix) for k in layers[1] | layers[2]
    )


def test_a_page_is_cut_at_its_bytes_and_says_that_there_is_more() -> None:
    """A thousand megabyte values must not become one frame; but one row always fits."""
    store = DictStore()
    big = config.SCAN_PAGE_BYTES_MAX // 2
    store.apply({b"a": held(1, big), b"b": held(1, big), b"c": held(1, 3 * big), b"d": held(1)})
    outbox = Outbox(store, N1)
    pages = []
    after = b""
    while True:
        page = read_span(outbox, span_after(after, b""), 100, records=True)
        pages.append(list(page.records))
        if not page.end:
            break
        after = page.end
    assert pages == [[b"a"], [b"b"], [b"c"], [b"d"]]

"""What each command makes of the value of one key: examples with exact replies, and laws."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.functions import (
    GONE,
    HASH,
    TOO_LARGE,
    Content,
    Outcome,
    Problem,
    Simple,
    size_problem,
)
from kvnode.core.functions.stored import content_of
from kvnode.core.functions.together import pack_step
from kvnode.fronts.protocols import FUNCTIONS
from kvnode.protocol.types import STRING, Version, pack_meta

NOW = 1_800_000_000_000
OK = Simple("OK")
MINUTE = 60_000


def run(command: str, content: Content) -> Outcome:
    """What a command written in words makes of a content."""
    name, *args = command.encode().split()
    return FUNCTIONS.apply(name, args, content, NOW)


def test_a_counter_is_counted_by_a_function_of_its_value() -> None:
    """`INCR` answers the new number, and says what is to be written."""
    assert run("INCR", Content(b"41")) == Outcome(42, Content(b"42"))
    assert run("INCR", Content(None)) == Outcome(1, Content(b"1"))
    assert run("INCR", Content(b"milk")) == Outcome(
        Problem("ERR value is not an integer or out of range")
    )


REPLIES = [
    # What SET keeps and what it does not.
    ("SET x", Content(b"a", NOW + 1), Outcome(OK, Content(b"x"))),
    ("SET x KEEPTTL", Content(b"a", NOW + 1), Outcome(OK, Content(b"x", NOW + 1))),
    ("SET x EX 60", Content(None), Outcome(OK, Content(b"x", NOW + MINUTE))),
    ("SET x NX", Content(b"a"), Outcome(None)),
    ("SET x NX GET", Content(b"a"), Outcome(b"a")),
    ("SET x XX", Content(None), Outcome(None)),
    ("SET x GET", Content(None), Outcome(None, Content(b"x"))),
    ("SET x PXAT 5", Content(b"a"), Outcome(OK, GONE)),
    ("SET x EX 0", Content(None), Outcome(Problem("ERR invalid expire time in 'set' command"))),
    ("SET x NX XX", Content(None), Outcome(Problem("ERR syntax error"))),
    # A value whose time has come is no value.
    ("GET", Content(b"a", NOW), Outcome(None)),
    ("SET x NX", Content(b"a", NOW), Outcome(OK, Content(b"x"))),
    ("APPEND b", Content(b"a", NOW - 1), Outcome(1, Content(b"b"))),
    # Commands that change a value keep its time to live and its flags.
    ("APPEND b", Content(b"a", NOW + 1, flags=7), Outcome(2, Content(b"ab", NOW + 1, flags=7))),
    ("INCR", Content(b"1", NOW + 1), Outcome(2, Content(b"2", NOW + 1))),
    # What changes nothing has nothing to be decided.
    ("SETRANGE 3 ", Content(b"a"),
     Outcome(Problem("ERR wrong number of arguments for 'setrange' command", cause="wrong_arity"))),
    ("DEL", Content(None), Outcome(0)),
    ("PERSIST", Content(b"a"), Outcome(0)),
    ("GETEX", Content(b"a", NOW + 1), Outcome(b"a")),
    ("EXPIRE 60 GT", Content(b"a"), Outcome(0)),
    ("EXPIRE 60 LT", Content(b"a"), Outcome(1, Content(b"a", NOW + MINUTE))),
    ("EXPIRE -1", Content(b"a"), Outcome(1, GONE)),
    # Redis 7.2 looks at the arguments first, 7.0 at the key.
    ("BITCOUNT 1", Content(None), Outcome(Problem("ERR syntax error"))),
    ("BITPOS 1 x", Content(None), Outcome(Problem("ERR value is not an integer or out of range"))),
    # Floats have 64 bits of mantissa, and 17 digits after the point.
    ("INCRBYFLOAT 0.2", Content(b"0.1"), Outcome(b"0.3", Content(b"0.3"))),
    ("INCRBYFLOAT 1e-17", Content(b"1"), Outcome(b"1.00000000000000001", Content(b"1.00000000000000001"))),
    ("INCRBYFLOAT 200", Content(b"5.0e3"), Outcome(b"5200", Content(b"5200"))),
    # A field of bits wraps, stops at its end or stays, and the value grows in any case.
    ("BITFIELD INCRBY u4 #1 17 GET i4 4", Content(b"\x17"), Outcome((8, -8), Content(b"\x18"))),
    ("BITFIELD OVERFLOW SAT SET i8 4 -200", Content(b"\xff"), Outcome((-16,), Content(b"\xf8\0"))),
    ("BITFIELD OVERFLOW FAIL INCRBY u1 8 2", Content(b"a"), Outcome((None,), Content(b"a\0"))),
    ("BITFIELD GET u8 100", Content(None), Outcome((0,))),
    ("BITFIELD_RO SET u8 0 1", GONE, Outcome(Problem("ERR BITFIELD_RO only supports the GET subcommand"))),
    # Limits.
    ("SETRANGE 999999999 x", Content(b"a"), Outcome(TOO_LARGE)),
    ("SETBIT 8000000 1", Content(b"a"),
     Outcome(Problem("ERR bit offset is not an integer or out of range", aborts=True))),
    ("NOSUCH", Content(b"a"),
     Outcome(Problem("ERR this node does not know that function", aborts=True, cause="unknown_function"))),
]  # fmt: skip


@pytest.mark.parametrize(("command", "before", "outcome"), REPLIES)
def test_commands_answer_as_in_redis(command: str, before: Content, outcome: Outcome) -> None:
    """Replies, errors and what is written, to the letter."""
    assert run(command, before) == outcome


def test_a_hash_is_one_value_and_gone_without_fields() -> None:
    """Its time to live stays while it has any."""
    reply, made = run("HSET name milk price 3", Content(None))
    assert reply == 2
    assert made is not None
    assert made.kind == HASH
    assert run("HGET price", made) == Outcome(b"3")
    assert run("GET", made).reply == Problem(
        "WRONGTYPE Operation against a key holding the wrong kind of value"
    )
    assert run("HDEL name price", made) == Outcome(2, GONE)
    one_left = run("HDEL name", made._replace(expires_at=NOW + 1)).content
    assert one_left is not None
    assert one_left.expires_at == NOW + 1


def test_a_result_over_the_limit_is_refused_and_nothing_is_written() -> None:
    """In a function by the greatest limit a node can have, and by its setting where it is known."""
    full = Content(b"x" * config.PAIR_BYTES_CEILING)

    assert run("APPEND y", full) == Outcome(TOO_LARGE)
    assert size_problem(b"key", Content(b"1234567"), 10) is None
    assert size_problem(b"key", Content(b"12345678"), 10) == Problem(
        "ERR string exceeds maximum allowed size: key and value may have 10 bytes "
        "(max_pair_bytes; kvctl up --max-pair)",
        aborts=True,
        cause="string_too_large",
    )


words = st.one_of(
    st.binary(max_size=12),
    st.integers(-(1 << 65), 1 << 65).map(lambda number: b"%d" % number),
    st.sampled_from(
        [b"0", b"1", b"EX", b"NX", b"GET", b"BIT", b"MATCH", b"COUNT", b"1e999999999999", b"inf"]
    ),
    st.floats().map(lambda number: repr(number).encode()),
)
contents = st.builds(
    Content,
    st.none() | words,
    st.just(0) | st.integers(NOW - 5, NOW + 5),
    st.integers(0, 5),
    st.integers(0, 4),
)


@given(st.sampled_from(sorted(FUNCTIONS.single)), st.lists(words, max_size=5), contents)
def test_every_function_answers_whatever_it_is_asked(
    name: bytes, args: list[bytes], content: Content
) -> None:
    """Nonsense is a `Problem`, never an exception, and a problem writes nothing. The same question
    has the same answer.
    """
    outcome = FUNCTIONS.apply(name, args, content, NOW)

    assert isinstance(outcome, Outcome)
    assert outcome == FUNCTIONS.apply(name, args, content, NOW)
    if isinstance(outcome.reply, Problem):
        assert outcome.content is None
    if outcome.content is not None and outcome.content.value is None:
        assert outcome.content == GONE


@given(st.sampled_from(sorted(FUNCTIONS.reads)), st.lists(words, max_size=3), contents)
def test_a_read_never_writes(name: bytes, args: list[bytes], content: Content) -> None:
    """So it can be answered without a round of consensus."""
    assert FUNCTIONS.apply(name, args, content, NOW).content is None


def test_every_other_function_can_write() -> None:
    """So the list of those that only read is complete."""
    samples = {
        *(Content(None), Content(b"1"), Content(b"1", NOW + 9)),
        *(run(line, GONE).content for line in ("HSET f 1", "RPUSH f 1", "SADD f", "ZADD 1 f")),
    }
    arguments = [
        "",
        "1",
        "f",
        "0 1",
        "1 f",
        "f 1",
        "0 0 0",
        "1 0 0 0",
        "1 0 0 0 1",
        "1 0",
        "-1",
        "PERSIST",
        "1 1",
        "- +",
        "AFTER f 1",
        "N30",
        "SET u8 0 1",
    ]
    wrote = {
        name
        for name in FUNCTIONS.single
        for before in samples
        for args in arguments
        if FUNCTIONS.apply(name, args.encode().split(), before, NOW).content is not None
    }
    missing = FUNCTIONS.single.keys() - FUNCTIONS.reads - wrote
    # Their arguments are made, not typed; or they write only where there are pages.
    assert missing <= {b"kv:exec", b"kv:swap", b"ddb:write", *FUNCTIONS.paged}, missing


def test_a_cas_does_not_fit_behind_a_write_in_the_same_round():
    steps = pack_step(b"mc:set", (b"2", b"0", b"0")), pack_step(b"mc:cas", (b"3", b"0", b"0", b"7"))
    reply, after = FUNCTIONS.apply(b"kv:exec", (b"", *steps), Content(b"1", cas=7), NOW)
    assert (reply, after.value) == ((Simple("STORED"), Simple("EXISTS")), b"2")


@pytest.mark.parametrize("flags", [0, 5])
def test_a_stored_value_that_is_added_to_keeps_its_expiry(flags):
    kept = Version(1, 1, {}, b"a", expires_at=NOW + MINUTE, meta=pack_meta(STRING, flags, 0))
    after = FUNCTIONS.apply(b"APPEND", (b"b",), content_of(kept), NOW).content
    assert (after.value, after.expires_at) == (b"ab", NOW + MINUTE)

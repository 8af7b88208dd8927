"""Expressions, numbers and keys, without a node."""

from __future__ import annotations

from base64 import b64encode
from decimal import Decimal
from random import Random

import pytest

from kvnode import config
from kvnode.fronts.dynamodb.items.documents import apply_update, holds
from kvnode.fronts.dynamodb.items.expressions import Placeholders
from kvnode.fronts.dynamodb.parameters import count_marks
from kvnode.protocol.dynamodb import keys
from kvnode.protocol.dynamodb.errors import ApiError
from kvnode.protocol.dynamodb.stored import TableSchema
from kvnode.protocol.dynamodb.values import ORDER, normalize, number_text
from tests.tables import fuzz
from tests.tables.simulated import plain, typed


def updated(text, item):
    actions = Placeholders(None, fuzz.VALUES).update(text)
    return plain(apply_update(actions, typed(**item), fuzz.VALUES))


@pytest.mark.parametrize(
    ("text", "before", "after"),
    [
        ("SET a = b, b = a", {"a": 1, "b": 2}, {"a": 2, "b": 1}),
        ("REMOVE l[0], l[2] SET l[1] = :s, l[9] = :n", {"l": [6, 7, 8, 9]}, {"l": ["te", 9, 2]}),
        ("SET a = m, m.x = :n", {"m": {}}, {"a": {}, "m": {"x": 2}}),
        ("ADD a :n, s :set DELETE t :set", {"s": {3}, "t": {1}}, {"a": 2, "s": {1, 3}}),
        ("SET a = a - :n", {"a": int("9" * 38)}, {"a": int("9" * 37 + "7")}),
    ],
)
def test_an_update_refers_to_the_item_as_it_was(text, before, after):
    assert updated(text, before) == after


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("SET a = a + :n", "38 significant digits"),
        ("SET x.y = :n", "document path"),
        ("SET x = y", "does not exist"),
        ("SET x = :n REMOVE x.y", "overlap"),
        ("REMOVE x[0], x.y", "conflict"),
        ("SET x = :n SET y = :n", "only be used once"),
        ("ADD l :n", "incorrect data type"),
        ("SET name = :n", "reserved keyword"),
        ("SET x = list_append(l, l)", "maximum allowed size"),
        ("SET x = " + "(" * 2_000, "nested more than 32"),
        ("REMOVE x" + ".x" * 32, "nesting levels"),
        ("REMOVE " + "x" * 4_090, "maximum allowed size of 4096"),
    ],
    ids=lambda text: text[:30],
)
def test_a_wrong_update_is_refused_with_its_cause(text, cause):
    with pytest.raises(ApiError, match=cause):
        updated(text, {"a": int("9" * 38), "l": ["x" * 300_000]})


def test_the_deepest_condition_needs_no_recursion():
    shared = Placeholders(None, fuzz.VALUES)
    assert holds(shared.condition("C", "NOT(" * 299 + "a=:n" + ")" * 299), {}, fuzz.VALUES)
    for text, cause in (("NOT " * 300 + "a=:n", "too many operators"), ("(" * 4_096, "Syntax")):
        with pytest.raises(ApiError, match=cause):
            shared.condition("C", text)


def test_operators_bind_as_in_python():
    for seed in range(300):
        fuzz.check_condition(Random(seed))


def test_any_text_is_refused_or_has_a_meaning():
    assert 200 < sum(fuzz.mutated_expression(Random(seed)) for seed in range(2_000)) < 1_800


@pytest.mark.parametrize(
    ("given", "kept"), [("-0.0", "0"), ("+01.50", "1.5"), ("1E3", "1000"), (".5e-2", "0.005")]
)
def test_a_number_has_one_spelling(given, kept):
    assert number_text(given) == kept


@pytest.mark.parametrize(
    "text", ["NaN", "1_0", " 1", "1\n", "٣", "", ".", "1e126", "1e-131", "1" * 39]
)
def test_what_is_no_number_of_dynamodb_is_refused(text):
    with pytest.raises(ApiError):
        number_text(text)


def test_a_value_has_at_most_32_levels():
    value = {"S": ""}
    for _ in range(31):
        value = {"L": [value]}
    assert normalize(value) == 31 * 4
    with pytest.raises(ApiError, match="Nesting"):
        normalize({"L": [value]})


@pytest.mark.parametrize("kind", "SNB")
def test_stored_keys_sort_as_their_values_and_can_be_read_back(kind):
    rng, schema = Random(1), TableSchema(b"id", 0, (("pk", "S"), ("sk", kind)), ())
    draw = {
        "S": lambda: "".join(rng.choices("\0\1a}\uffff😀", k=rng.randint(1, 4))),
        "B": lambda: b64encode(bytes(rng.choices(b"\0\1\2\xff", k=rng.randint(1, 4)))).decode(),
        "N": lambda: number_text(
            str(Decimal(rng.randint(-120, 120)).scaleb(rng.choice((-130, -1, 0, 123))))
        ),
    }[kind]
    texts = sorted({draw() for _ in range(2_000)}, key=ORDER[kind])
    given = [{"pk": {"S": "{\0\1"}, "sk": {kind: text}} for text in texts]
    stored = sorted(keys.item_key(schema, key) for key in given)
    assert [keys.decode_key(schema, None, key) for key in stored] == given


def test_a_stored_key_has_the_bytes_that_data_directories_and_backups_hold():
    schema = TableSchema(b"id", 0, (("pk", "S"), ("sk", "N")), ())
    stored = b"\xff\xff\xff\x10\x95\x0ei:id:{4a0d1298}\x00\x01a\x01}\xce\xca\xff\x00\x01"
    assert keys.item_key(schema, typed(pk="a", sk=Decimal("-1.5"))) == stored


def test_only_marks_outside_of_strings_count_towards_their_limit():
    many = config.TABLE_BODY_MARKS_MAX
    assert count_marks(b'["\\\\","' + b'{\\",' * many + b'",{}]') == 4
    with pytest.raises(ApiError, match="JSON objects"):
        count_marks(b'["\\\\",' + b"{}," * many)

"""Legacy parameters, and the corners of expressions and definitions.

The rules are those of DynamoDB's API reference. Where that is silent, or emulators differ, a test follows
ScyllaDB's Alternator suite, which is also run against AWS. Nothing here has run against AWS itself.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.fronts.dynamodb import parameters
from kvnode.protocol.dynamodb.errors import ApiError
from tests.tables.shapes import attribute_definitions, definition, index, new_index
from tests.tables.simulated import SimTable, plain, typed, values

ITEM = {"pk": "a", "n": 3, "a.b": "a😀", "l": [1, 2], "size": {1, 2}, "nil": None}
KEY, ONE = typed(pk="a"), {"N": "1"}


@pytest.fixture
def table():
    table = SimTable(nodes=1)
    table.put(ITEM)
    return table


def compared(operator, *given):
    return {"ComparisonOperator": operator, "AttributeValueList": typed(v=list(given))["v"]["L"]}


def test_each_operator_means_the_same_in_expected_and_in_both_filters(table):
    for name, condition, holds in (
        ("l", compared("EQ", [1, 2]), True),
        ("n", compared("EQ", "3"), False),
        ("absent", compared("NE", 3), True),
        ("n", compared("LE", 3), True),
        ("n", compared("LT", 3), False),
        ("n", compared("GE", 10), False),
        ("n", compared("GT", 2), True),
        ("nil", compared("NULL"), False),
        ("nil", compared("NOT_NULL"), True),
        ("size", compared("CONTAINS", 2), True),
        ("l", compared("NOT_CONTAINS", 3), True),
        ("absent", compared("NOT_CONTAINS", 3), False),  # by Alternator's suite
        ("a.b", compared("BEGINS_WITH", "a"), True),
        ("n", compared("IN", 1, 3), True),
        ("n", compared("BETWEEN", 4, 10), False),
    ):
        given, keyed = {name: condition}, {"pk": compared("EQ", "a")}
        assert table.all(ScanFilter=given) == [ITEM] * holds, given
        assert table.all("Query", KeyConditions=keyed, QueryFilter=given) == [ITEM] * holds
        error = table.call("PutItem", Item=typed(**ITEM), Expected=given).error
        assert error == ("" if holds else "ConditionalCheckFailedException")


def test_expected_has_a_short_form_and_an_operator(table):
    expected = {"n": {"Value": ONE}, "absent": {"Exists": False}}
    assert "ConditionalCheck" in table.call("DeleteItem", Key=KEY, Expected=expected).error
    table.ok("DeleteItem", Key=KEY, Expected=expected, ConditionalOperator="OR")
    assert table.get(pk="a") is None


def test_attribute_updates_put_add_and_delete(table):
    updates = {
        "a.b": {"Value": ONE},
        "n": {"Action": "ADD", "Value": ONE},
        "l": {"Action": "ADD", "Value": {"L": [ONE]}},
        "size": {"Action": "DELETE", "Value": {"NS": ["1.0"]}},
        "nil": {"Action": "DELETE"},
    }
    table.ok("UpdateItem", Key=KEY, AttributeUpdates=updates)
    assert table.get(pk="a") == {"pk": "a", "a.b": 1, "n": 4, "l": [1, 2, 1], "size": {2}}
    assert plain(table.ok("GetItem", Key=KEY, AttributesToGet=["a.b", "x"])["Item"]) == {"a.b": 1}


def test_key_conditions_go_with_other_expressions(table):
    """By Alternator's suite. The guide forbids every mixture."""
    mixed = {"FilterExpression": "n = :0", "ProjectionExpression": "n"} | values(**{"0": 3})
    assert table.all("Query", KeyConditions={"pk": compared("EQ", "a")}, **mixed) == [{"n": 3}]


def test_an_update_that_only_removes_makes_no_item(table):
    """By Alternator's suite. moto and dynalite make an item of the key."""
    for update in (
        {"UpdateExpression": "REMOVE x, y.z"},
        {"UpdateExpression": "DELETE x :s"} | values(s={1}),
        {"AttributeUpdates": {"x": {"Action": "DELETE"}}},
    ):
        assert table.ok("UpdateItem", Key=typed(pk="b"), ReturnValues="ALL_NEW", **update) == {}
        assert table.get(pk="b") is None
    table.ok("UpdateItem", Key=typed(pk="b"), AttributeUpdates={})
    assert table.get(pk="b") == {"pk": "b"}


@pytest.mark.parametrize("text", ["size(#t) = :n", "(size(#t)) = (:n)", "NOT ((#t) IN (:n))"])
def test_size_counts_utf16_units_and_any_operand_may_have_parentheses(table, text):
    """The size follows a report of ExtendDB's users about AWS; the parentheses follow dynalite."""
    assert table.all(
        FilterExpression=text, ExpressionAttributeNames={"#t": "a.b"}, **values(n=3)
    ) == [ITEM]


def test_what_aws_refuses_is_refused_with_its_cause(table):
    other, update = definition("other", "pk:S"), {"Key": KEY}
    nested = {"UpdateExpression": "SET l = list_append(list_append(l, l), l)"}
    many = compared("IN", *range(config.LEGACY_PARTS_MAX))
    for operation, given, cause in (
        ("Scan", {"FilterExpression": "contains(n, n)"}, "distinct"),
        ("Scan", {"FilterExpression": "n = n"}, "distinct"),  # as in dynalite
        ("Scan", {"FilterExpression": "size(size(l)) = n"}, "operand type: N"),
        ("Scan", {"FilterExpression": "attribute_type(n, l)"}, "attribute value"),
        ("Scan", {"FilterExpression": "n = l", "AttributesToGet": ["n"]}, "both"),
        ("Scan", {"AttributesToGet": ["n", "n"]}, "Duplicate"),
        ("Scan", {"ConditionalOperator": "OR"}, "without a filter"),
        ("Scan", {"ScanFilter": {"n": compared("EQ")}}, "number of argument"),
        ("Scan", {"ScanFilter": {"n": compared("LT", {1})}}, "not valid for NS"),
        ("Scan", {"ScanFilter": {"n": compared("BETWEEN", 2, 1)}}, "upper bound"),
        ("Scan", {"ScanFilter": {"n": many}}, "more than 4096"),
        ("Query", {"KeyConditions": {"pk": compared("NE", "a")}}, "indexable"),
        ("PutItem", {"Item": KEY | {"x" * 65_536: ONE}}, "name is too large"),
        ("UpdateItem", update | nested, "list_append"),
        ("UpdateItem", update | {"Expected": {"n": {"Exists": True}}}, "Value must be provided"),
        ("UpdateItem", update | {"AttributeUpdates": {"pk": {"Value": ONE}}}, "part of the key"),
        ("TransactWriteItems", {"TransactItems": [{"Delete": {"Expected": {}}}]}, "no Expected"),
        ("CreateTable", other | {"GlobalSecondaryIndexes": []}, "is empty"),
        ("CreateTable", other | {"LocalSecondaryIndexes": []}, "is empty"),
        (
            "CreateTable",
            other | {"AttributeDefinitions": attribute_definitions("pk:S") * 2},
            "Duplicate",
        ),
        ("CreateTable", other | {"Tags": [{"Key": "é", "Value": "!"}]}, "Tags[0].Value"),
    ):
        call = table.call(operation, **given)
        assert call.error == "ValidationException" and cause in call.reply["message"], call


def test_null_is_absent_and_a_description_serves_as_a_definition():
    table = SimTable("pk:S", index("byN", "n:N"), nodes=1)
    table.ok("PutItem", Item={"pk": {"N": None, "S": "a"}}, Expected=None, Unknown=None)
    assert table.all() == [{"pk": "a"}]
    described = table.ok("DescribeTable")["Table"]
    names = "KeySchema", "AttributeDefinitions", "GlobalSecondaryIndexes", "ProvisionedThroughput"
    table.ok(
        "CreateTable",
        TableName="copy",
        BillingMode="PAY_PER_REQUEST",
        **{n: described[n] for n in names},
    )


def test_half_an_emoji_is_named():
    with pytest.raises(ApiError, match="byte 27 begins half of a surrogate pair"):
        parameters.decode(parameters.TableInput, rb'{"TableName": "\ud83d\ude00\ud83d"}')


def test_update_table_changes_one_thing_at_a_time():
    table = SimTable("pk:S", index("old", "pk:S"), nodes=1)
    new, updates = new_index("new", "pk:S"), "GlobalSecondaryIndexUpdates"
    create, delete = new[updates][0], {"Delete": {"IndexName": "old"}}
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    for change, cause in (
        ({updates: [create, delete]}, "LimitExceededException"),
        ({updates: [create | delete]}, "one of Create"),
        ({updates: [create, {}]}, "one of Create"),
        ({updates: [delete, delete]}, "one update per index"),
        ({"ProvisionedThroughput": units}, "throughput changes"),
        ({"AttributeDefinitions": None}, "no definition"),
        ({"StreamSpecification": {"StreamEnabled": False}}, "no stream"),
        ({"OnDemandThroughput": {}}, "MaxReadRequestUnits"),
    ):
        assert cause in str(table.call("UpdateTable", **new | change).reply)
    table.ok("UpdateTable", **new)


def test_a_key_that_does_not_fit_the_schema_cancels_a_transaction():
    table = SimTable("pk:S", index("byN", "n:N"), nodes=1)
    items = [{"pk": "a"}, {"pk": 1}, {"n": 1}, {"pk": "b", "n": "text"}]
    writes = [{"Put": {"TableName": "things", "Item": typed(**item)}} for item in items]
    writes.append({"Delete": {"TableName": "things", "Key": typed(pk="c", n=1)}})
    reasons = table.call("TransactWriteItems", TransactItems=writes).reply["CancellationReasons"]
    assert [reason["Code"] for reason in reasons] == ["None"] + ["ValidationError"] * 4
    bare = [{"Update": {"TableName": "things", "Key": KEY}}]
    assert "updateExpression" in str(table.call("TransactWriteItems", TransactItems=bare).reply)
    assert table.all() == []


def test_a_transaction_tells_reads_from_writes_and_its_repetition_only_reads(table):
    put = {"TransactItems": [{"Put": {"TableName": "things", "Item": KEY}}]}
    get = {"TransactItems": [{"Get": {"TableName": "things", "Key": KEY}}]}
    for operation, given, kind in (
        ("TransactWriteItems", put | {"ClientRequestToken": "t"}, "Write"),
        ("TransactWriteItems", put | {"ClientRequestToken": "t"}, "Read"),
        ("TransactGetItems", get, "Read"),
    ):
        units = {"CapacityUnits": 2, f"{kind}CapacityUnits": 2}
        reply = table.ok(operation, ReturnConsumedCapacity="INDEXES", **given)
        assert reply["ConsumedCapacity"] == [{"TableName": "things", "Table": units, **units}]

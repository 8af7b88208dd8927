"""Retries, hot items and reads of one copy, on simulated clusters. `make test-tables` has a thousand seeds."""

from __future__ import annotations

import json

import pytest

from kvctl.scenarios.simulating import Wanted, run_all
from kvnode import config
from kvnode.core.ranges.majority import value_in
from kvnode.core.values.consensus import LOCKED
from kvnode.core.values.damage import LOST_LEAVES, encode_leaves
from kvnode.protocol import causes
from kvnode.protocol.dynamodb import keys
from kvnode.sim.world.sdk import SdkCall, http_request
from tests.harness.sim.registers import prepare_next_write
from tests.tables.shapes import definition, index
from tests.tables.simulated import SimTable, plain, typed, values

ADD = {"TableName": "things", "Key": typed(pk="a"), "UpdateExpression": "ADD n :n"} | values(n=1)
COUNT = ADD | {"ReturnValues": "UPDATED_NEW"}


def attempt(table, call, number, node, signed_ms=None):
    """The reply to one attempt at a call."""
    world, replies = table.world, []
    request = http_request(call, number, signed_ms or world.wall_ms)
    world.node(node).door.connect_http().post(request, replies.append)
    world.run_until(lambda: replies)
    return json.loads(replies[0])


@pytest.mark.parametrize("between", [0, 700])
def test_a_retry_at_another_node_gets_the_first_reply_however_many_writes_came_between(between):
    table = SimTable()
    first = table.call("UpdateItem", **COUNT)
    for _ in range(between):
        table.begin("UpdateItem", **COUNT)
    table.wait()
    table.world.crash("n1")
    table.world.run(3_000)
    assert (len(table.stored(keys.RECEIPTS, "n2")) > 1) == bool(between)
    assert attempt(table, first, 2, "n2") == first.reply == {"Attributes": typed(n=1)}
    never_arrived = SdkCall("UpdateItem", COUNT, 10**9, 0)
    assert attempt(table, never_arrived, 2, "n3") == {"Attributes": typed(n=between + 2)}


def test_a_first_attempt_that_its_retry_and_many_writes_have_overtaken_counts_once():
    table, call = SimTable(), SdkCall("UpdateItem", COUNT, 10**9, 0)
    world = table.world
    world.run(1_000 - world.wall_ms % 1_000)  # a signature tells whole seconds
    signed_ms, reply = world.wall_ms, attempt(table, call, 2, "n2")
    for _ in range(700):
        table.begin("UpdateItem", **COUNT)
    table.wait()
    world.run(100)
    assert len(table.stored(keys.RECEIPTS)) > 1
    assert attempt(table, call, 1, "n1", signed_ms) == reply == {"Attributes": typed(n=1)}
    assert world.wall_ms - signed_ms < config.SIGNED_LATELY_MS
    assert table.get(pk="a")["n"] == 701
    assert attempt(table, call, 1, "n3", signed_ms) == {"Attributes": typed(n=702)}


SAME_CALLS = [
    ("UpdateItem", ADD),
    ("TransactWriteItems", {"TransactItems": [{"Update": ADD}]}),
]


@pytest.mark.parametrize("shape", SAME_CALLS)
@pytest.mark.parametrize("frozen_ms", [None, 10**12])
@pytest.mark.parametrize(
    ("numbers", "counts"), [((1, 1, 2, 1, 3), [1, 2, 2, 3, 3]), ((2, 1, 3, 1, 1), [1, 1, 1, 2, 3])]
)
def test_calls_that_share_an_id_each_count_once(shape, frozen_ms, numbers, counts):
    """As when a test mocks `uuid4`, and perhaps the clock. `numbers` are those of the attempts."""
    table, call, seen = SimTable(), SdkCall(*shape, 7, 0), []
    signed_ms = frozen_ms or table.world.wall_ms
    for place, number in enumerate(numbers):
        assert attempt(table, call, number, f"n{place % 3 + 1}", signed_ms) == {}
        seen.append(table.get(pk="a")["n"])
    assert seen == counts


@pytest.mark.parametrize("shape", SAME_CALLS)
def test_a_first_attempt_that_is_signed_after_a_retry_is_another_call(shape):
    table, call = SimTable(), SdkCall(*shape, 7, 0)
    signed_ms = table.world.wall_ms
    attempt(table, call, 2, "n2")
    table.world.run(1_000)
    attempt(table, call, 1, "n1")
    assert table.get(pk="a")["n"] == 2
    attempt(table, call, 1, "n3", signed_ms)
    assert table.get(pk="a")["n"] == 2


def test_a_table_is_made_and_deleted_again_under_one_id():
    table = SimTable()
    create = SdkCall("CreateTable", definition("other", "pk:S"), 7, 0)
    delete = SdkCall("DeleteTable", {"TableName": "other"}, 7, 0)
    for call in (create, delete, create, delete, create):
        for number in (1, 2):
            assert "TableDescription" in attempt(table, call, number, f"n{number}")
        assert ("other" in table.ok("ListTables")["TableNames"]) == (call is create)
    assert "ResourceInUse" in attempt(table, create, 1, "n3")["__type"]


def test_a_retried_put_does_not_bring_a_deleted_item_back():
    table = SimTable()
    put = table.call("PutItem", Item=typed(pk="a"))
    table.ok("DeleteItem", Key=typed(pk="a"))
    assert attempt(table, put, 2, "n2") == {} and table.get(pk="a") is None


@pytest.mark.parametrize("transaction", [False, True])
def test_a_first_attempt_cannot_land_after_its_retry_was_refused(transaction):
    table, update = SimTable(), ADD | {"ConditionExpression": "attribute_exists(pk)"}
    shape = (
        ("TransactWriteItems", {"TransactItems": [{"Update": update}]})
        if transaction
        else ("UpdateItem", update)
    )
    call = SdkCall(*shape, 10**9, 0)
    assert "ConditionalCheckFailed" in str(attempt(table, call, 2, "n2"))
    table.put({"pk": "a"})
    attempt(table, call, 1, "n1")
    assert table.get(pk="a") == {"pk": "a"}


def test_a_retry_says_so_if_its_long_reply_is_gone():
    table = SimTable()
    table.put({"pk": "a", "text": "x" * config.LONG_REPLY_BYTES})
    first = table.call("UpdateItem", ReturnValues="ALL_NEW", **ADD)
    assert attempt(table, first, 2, "n2") == first.reply
    table.ok("TransactWriteItems", TransactItems=[{"Update": ADD}])
    assert "ReturnValuesLost" in attempt(table, first, 3, "n3")["__type"]
    assert table.get(pk="a")["n"] == 2


def test_a_token_stands_for_one_transaction():
    table, once = SimTable(), {"ClientRequestToken": "t", "TransactItems": [{"Update": ADD}]}
    for via in range(3):
        table.ok("TransactWriteItems", via, **once)
    other = table.call(
        "TransactWriteItems", **once | {"TransactItems": [{"Update": ADD | values(n=2)}]}
    )
    assert (other.error, table.get(pk="a")["n"]) == ("IdempotentParameterMismatchException", 1)


@pytest.mark.parametrize(
    ("token", "error"),
    [("new", "TransactionCanceledException"), ("under way", ""), ("committed", "")],
)
def test_under_a_delay_an_overlapping_transaction_conflicts_unless_it_repeats_one(token, error):
    table, items = SimTable(), [{"Update": ADD}]
    table.ok("TransactWriteItems", TransactItems=items, ClientRequestToken="committed")
    table.world.node("n1").tables._handlers.writer.shows_conflicts = True
    calls = [
        table.begin("TransactWriteItems", TransactItems=items, ClientRequestToken=each)
        for each in ("under way", token)
    ]
    table.wait()
    assert sorted(call.error for call in calls) == ["", error]
    assert table.get(pk="a")["n"] == 2


@pytest.mark.parametrize("nodes", [3, 5])
def test_fifty_clients_on_one_indexed_item_all_succeed_at_their_first_attempt(nodes):
    table, numbers = SimTable("pk:S", index("byN", "n:N"), nodes=nodes), []

    def count(via, call=None):
        if call:
            assert not call.error, call.reply
            numbers.append(plain(call.reply["Attributes"])["n"])
        if len(numbers) <= 100:
            table.sdk.call("UpdateItem", COUNT, via, lambda call: count(via, call))

    for via in range(50):
        count(via)
    table.wait()
    table.world.run(200)
    assert sorted(numbers) == list(range(1, 151))
    assert table.all(IndexName="byN") == [{"pk": "a", "n": 150}]


def test_a_node_that_is_cut_off_serves_its_old_copy():
    table = SimTable()
    table.put({"pk": "a", "n": 1})
    table.world.run(1_500)
    table.world.partition(["n3"], ["n1", "n2"])
    table.put({"pk": "a", "n": 2})
    assert table.get(via=2, strong=False, pk="a")["n"] == 1
    assert table.all(via=2) == [{"pk": "a", "n": 1}]
    assert (
        table.call("GetItem", 2, Key=typed(pk="a"), ConsistentRead=True).error
        == "ServiceUnavailable"
    )


@pytest.mark.parametrize("lag_ms", [0, 60_000])
def test_no_read_shows_a_value_that_one_owner_alone_has_accepted(lag_ms):
    table = SimTable()
    world = table.world
    table.put({"pk": "a", "v": "committed"})
    (key,) = table.stored()
    world.run(20)
    prepare_next_write(world, "n1")
    counters = world.node("n1").local.counters
    before = counters["strong_writes"]
    write = table.begin("PutItem", Item=typed(pk="a", v="doubtful"))
    world.run_until(lambda: counters["strong_writes"] > before)
    world.partition(["n1"], ["n2", "n3"])
    table.wait()
    assert write.error == "InternalServerError" and b"doubtful" in world.disk("n1").register(key)
    world.node("n1").tables.copies.lag_ms = lag_ms
    for call in (table.call("GetItem", Key=typed(pk="a")), table.call("Scan")):
        assert call.error == "ServiceUnavailable"
    table.put({"pk": "a", "v": "later"}, via=1)
    world.heal()
    world.converge()
    assert table.get(strong=False, pk="a")["v"] == "later"


def test_a_consistent_scan_shows_a_committed_transaction_whose_intents_are_left(locks_only):
    table = SimTable()
    world, names = table.world, ("a", "b")
    table.put(*({"pk": name, "n": 0} for name in names))
    world.run(100)
    disks = world.disk("n2"), world.disk("n3")
    before = {key: value_in(disks[0].register(key)) for key in table.stored()}
    updates = [{"Update": ADD | {"Key": typed(pk=name)}} for name in names]
    call = SdkCall("TransactWriteItems", {"TransactItems": updates}, 10**9, 0)
    world.node("n1").door.connect_http().post(http_request(call, 1, world.wall_ms), len)

    def changed():
        return {
            key for key in before for disk in disks if value_in(disk.register(key)) != before[key]
        }

    world.run_until(changed)
    world.partition(["n1"], ["n2", "n3"])
    world.run(20)
    (left,) = before.keys() - changed()
    assert all(disk.register(left)[0] & LOCKED for disk in disks)
    assert [item["n"] for item in table.all(via=1, ConsistentRead=True)] == [1, 1]


def test_a_lagging_copy_and_its_index_are_old_at_every_door_and_catch_up():
    table = SimTable("pk:S", index("byN", "n:N"), nodes=5)
    table.put({"pk": "a", "n": 1})
    table.world.run(500)
    for node in table.world.nodes.values():
        node.tables.copies.lag_ms = 2_000
    table.ok("UpdateItem", **ADD)
    for seen in (1, 2):
        assert {table.get(via, strong=False, pk="a")["n"] for via in range(5)} == {seen}
        found = table.all(
            "Query", IndexName="byN", KeyConditionExpression="n = :n", **values(n=seen)
        )
        assert found == [{"pk": "a", "n": seen}] and table.get(pk="a")["n"] == 2
        table.world.run(2_100)


def test_hostile_seeds_keep_all_claims():
    wanted = Wanted(
        mode="strong", clients="dynamodb", profile="hostile", nodes=4, seconds=2, rate=14
    )
    for verdict in run_all(range(1, 5), wanted, 1):
        assert verdict.passed and verdict.judgement.acknowledged, verdict.explain()


@pytest.mark.parametrize("via", range(4))
def test_reads_count_as_requests_so_that_moves_leave_them_time(via):
    table = SimTable(nodes=4)
    table.put({"pk": "a"})
    table.world.run(100)
    latency = table.world.node(f"n{via + 1}").local.latency
    table.get(via, pk="a")
    before = latency.total
    table.get(via, strong=False, pk="a")
    table.ok("Query", via, KeyConditionExpression="pk = :k", **values(k="a"))
    table.ok("Scan", via, ConsistentRead=True)
    assert latency.total == before + 3


@pytest.mark.parametrize("via", range(4))
def test_a_query_of_an_index_counts_as_one_request_however_many_items_it_reads(via):
    table = SimTable("pk:S", index("byN", "n:N"), nodes=4)
    table.put(*({"pk": str(number), "n": 1} for number in range(20)))
    query = {"IndexName": "byN", "KeyConditionExpression": "n = :n"} | values(n=1)
    table.world.run(100)
    table.ok("Query", via, **query)
    latencies = [node.local.latency for node in table.world.nodes.values()]
    before = sum(latency.total for latency in latencies)
    assert table.ok("Query", via, **query)["Count"] == 20
    assert sum(latency.total for latency in latencies) == before + 1


@pytest.mark.parametrize("nodes", [1, 5])
def test_ranges_find_the_items_between_many_deleted_ones(nodes, monkeypatch):
    monkeypatch.setattr(config, "SCAN_ROWS_MAX", 8)
    table = SimTable("pk:S sk:N", nodes=nodes)
    table.put(*({"pk": "a", "sk": number} for number in range(40)))
    for number in sorted({*range(40)} - {17, 30}):
        table.ok("DeleteItem", Key=typed(pk="a", sk=number))
    query = {"KeyConditionExpression": "pk = :p", "Limit": 1} | values(p="a")
    for strong in (True, False):
        assert [item["sk"] for item in table.all(ConsistentRead=strong)] == [17, 30]
        for forward, first in ((True, 17), (False, 30)):
            page = table.ok("Query", ConsistentRead=strong, ScanIndexForward=forward, **query)
            assert page["Items"] == [typed(pk="a", sk=first)]


@pytest.mark.parametrize("strong", [True, False])
def test_a_range_that_shows_a_half_done_deletion_completes_it(strong):
    """Only n1 has the deletion, only n3 still has the value, and n2 has missed both."""
    table = SimTable()
    world = table.world
    table.put({"pk": "a"})
    world.run(100)
    (key,) = table.stored()
    value = world.disk("n3").register(key)
    table.ok("DeleteItem", Key=typed(pk="a"))
    world.crash("n1")  # it forgets that the deletion is committed
    world.restart("n1")
    world.run(4_000)
    world.partition(["n1", "n2"], ["n3"])
    world.disk("n3").write_registers({key: value})
    world.disk("n2").write_registers({key: b""})

    assert table.all(ConsistentRead=strong) == []
    assert table.stored(node="n2") == [key]


@pytest.mark.parametrize("consistent", [False, True])
def test_a_scan_names_a_loss_instead_of_leaving_out_items(consistent):
    table = SimTable(nodes=1)
    table.world.crash("n1")
    table.world.disk("n1")._platter_facts[LOST_LEAVES] = encode_leaves({0: 1})
    table.world.restart("n1")
    table.world.run(1_000)
    assert causes.ONLY_COPY_LOST.appears_in(table.call("Scan", ConsistentRead=consistent).reply)


def test_a_write_with_an_index_is_one_commit_in_one_round():
    table = SimTable("pk:S", index("by_colour", "colour:S"))
    counters = table.world.node("n1").local.counters
    table.ok("PutItem", Item=typed(pk="a", colour="red"))
    before = counters["transactions_in_one_round"], counters["strong_writes"]
    table.ok("PutItem", Item=typed(pk="a", colour="blue"))
    assert (counters["transactions_in_one_round"] - 1, counters["strong_writes"]) == before

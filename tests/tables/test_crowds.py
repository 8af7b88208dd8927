"""Many reads of large items arrive at one moment. An item of 8 KB is large here."""

from collections import Counter

import pytest

from kvnode.core.state.outbox import Outbox
from kvnode.protocol.dynamodb.messages import TableReply
from tests.tables.simulated import SimTable, typed, values

BUDGET = 2 << 20
KEYS = [typed(pk="a", sk=number) for number in range(6)]
READS = {
    "GetItem": {"Key": KEYS[0]},
    "BatchGetItem": {"RequestItems": {"things": {"Keys": KEYS}}},
    "TransactGetItems": {
        "TransactItems": [{"Get": {"TableName": "things", "Key": key}} for key in KEYS]
    },
    "Query": {"KeyConditionExpression": "pk = :pk"} | values(pk="a"),
    "Scan": {},
}


@pytest.mark.parametrize("operation", READS)
def test_the_replies_of_one_turn_fit_into_the_budget(operation, monkeypatch):
    """While the table's lease holds, a read of the node's own copy ends without any wait."""
    table = SimTable("pk:S sk:N", request_memory_bytes=BUDGET)
    for number in range(len(KEYS)):
        table.put({"pk": "a", "sk": number, "text": "x" * 8_000})
    table.world.run(500)
    expected = table.ok(operation, **READS[operation])
    built, take = Counter(), Outbox.take

    def counting(outbox):
        turn = take(outbox)
        for messages in turn.sends.values():
            built[turn.number] += sum(len(m.body) for m in messages if type(m) is TableReply)
        return turn

    monkeypatch.setattr(Outbox, "take", counting)
    local = table.world.node("n1").local
    table.world.pause("n1")
    calls = [table.begin(operation, **READS[operation]) for _ in range(100)]
    table.world.run(10)
    table.world.resume("n1")
    table.wait()
    table.world.run(200)

    assert [call.reply for call in calls] == [expected] * 100
    assert 8_000 < max(built.values()) <= BUDGET // 8
    assert not local.memory.used

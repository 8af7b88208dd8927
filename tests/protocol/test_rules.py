"""Each message declares its role and its epoch rule."""

import pytest

from kvnode.protocol.messages import MESSAGE_TYPES, Wire
from kvnode.protocol.rules import EpochRule, Role
from kvnode.protocol.transactions import ForwardTransaction

FIELDS = {
    EpochRule.KEY: {"rid", "epoch", "key"},
    EpochRule.PARTITION: {"rid", "epoch", "partition"},
    EpochRule.EACH_KEY: {"rid", "epoch", "keys", "epochs"},
    EpochRule.RING: {"rid", "epoch"},
    EpochRule.HANDLER: {"epoch"},
    EpochRule.NONE: set(),
}


def test_a_message_without_rules_does_not_load():
    with pytest.raises(TypeError, match="Careless must declare `rules"):

        class Careless(Wire, frozen=True, tag=9_999):
            key: bytes


def test_the_epoch_rule_of_each_message_fits_its_fields():
    for kind in MESSAGE_TYPES:
        fields = set(kind.__struct_fields__)
        assert FIELDS[kind.rules.epoch] <= fields, kind
        if kind is ForwardTransaction:  # any member may coordinate it, and its writes have epochs
            assert kind.rules.epoch is EpochRule.NONE
        elif kind.rules.role is Role.NODE and "deadline" in fields:  # it writes at an owner
            assert kind.rules.epoch is not EpochRule.NONE, kind

"""Each row of `FAULT_KINDS` is offered in every place. `tests/live/test_every_fault.py` injects them."""

from __future__ import annotations

import pytest

from kvctl.cli.line.examples import EXAMPLES
from kvctl.console.orders import fault_kinds
from kvctl.facts.diagnosis.causes import RULES
from kvctl.testing import TemporaryCluster
from kvnode.protocol.faultkinds import FAULT_KINDS
from kvnode.sim.cases.breaker import FAULTS
from kvnode.sim.cases.scenario import ScenarioWrong, case_of, parse
from tests.harness.faults import EFFECTS, scenario_of
from tools.fault_tables import PAGE, with_tables


@pytest.mark.parametrize("kind", FAULT_KINDS.values(), ids=FAULT_KINDS)
def test_a_kind_is_offered_everywhere_or_its_row_says_why_not(kind):
    name = kind.name
    assert f"fault {name}" in EXAMPLES and name in fault_kinds(["n1"], {})
    assert hasattr(TemporaryCluster, name.replace("-", "_")), "add a method to the fixture"
    assert name in EFFECTS, "say in tests/harness/faults.py how its effect is seen"
    assert (name in FAULTS) != bool(kind.not_in_scenarios), "add a row to the breaker's FAULTS"
    assert {rule for rule, _ in kind.explains} <= {rule.name for rule in RULES}
    if kind.not_in_scenarios:
        with pytest.raises(ScenarioWrong, match=kind.not_in_scenarios):
            parse(scenario_of(kind))
    else:
        assert [fault.kind for fault in case_of(parse(scenario_of(kind)), "x").faults] == [name]


def test_the_manual_has_the_tables_of_the_rows():
    assert PAGE.read_text() == with_tables(PAGE.read_text()), "run: make fault-tables"


@pytest.mark.parametrize(
    ("name", "text", "amount"),
    [
        ("delay", "0.5s", 500),
        ("delay", "2", 2_000),
        ("delay", "1.5ms", 1.5),
        ("slow-disk", "1s 500ms", 1_500),
        ("skew", "-1d", -86_400_000),
        ("skew", "+5s", 5_000),
        ("drop", "0.3", 0.3),
        ("corrupt", "0.5%", 0.005),
    ],
)
def test_an_amount_means_the_same_in_a_scenario_as_on_the_command_line(name, text, amount):
    kind = FAULT_KINDS[name]
    (planned,) = case_of(parse(scenario_of(kind, lasts="0.5s", amount=text)), "x").faults
    assert planned.as_order("x").amount == kind.amount.unit.read(text) == amount
    assert planned.lasts_ms == 500

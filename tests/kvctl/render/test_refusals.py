"""A refusal that no retry ends is a failure, and a lost race is none."""

import pytest

from kvctl.facts.refusals import refused_share
from kvctl.facts.rules import OK, WARN, findings
from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.clientfailures import failures_of, recent_refusals
from kvnode.protocol.measurements import ClientFigures, NodeSample
from kvnode.protocol.reports import OversizedView
from tests.harness.kvctl.reports import N1, N2, N3, WALL, cluster, report

SHOP = ClientLabel("redis", "10.0.0.9", b"shop")


def native(cause, count, requests=100):
    label = ClientLabel(host="10.0.0.7")
    return ClientFigures(label, {"put": requests}, {cause.kind: count}, causes={str(cause): count})


def reported(figures, samples=3, **counters):
    sample = NodeSample(
        since_ms=0,
        until_ms=2_000,
        boot=1,
        requests=figures.requests,
        clients=(figures,),
        counters=counters,
    )
    return report(N1, refusals=recent_refusals([sample] * samples))


def finding(rule, first):
    return next(
        (f for f in findings(cluster(first, report(N2), report(N3))) if f.rule == rule), None
    )


@pytest.mark.parametrize(
    ("figures", "client", "cause"),
    [
        (native(causes.TOO_MANY_SIBLINGS, 80), "10.0.0.7", "too_many_siblings"),
        (native(causes.HAS_SIBLINGS, 80), "10.0.0.7", "has_siblings"),
        (native(causes.STRONG_WITH_QUORUM, 80), "10.0.0.7", "strong_with_quorum"),
        (native(causes.ROLE_TOO_LOW, 80), "10.0.0.7", "role_too_low"),
        (ClientFigures(SHOP, {"incr": 100}, {"WRONGTYPE": 80}), "shop", "WRONGTYPE"),
    ],
)
def test_check_and_the_console_name_the_cause_and_the_client(figures, client, cause):
    found = finding("refusals", reported(figures))
    assert found is not None
    assert found.state == WARN and client in found.detail and cause in found.detail
    assert refused_share([reported(figures)]) == 0.8
    assert failures_of(figures).total() == 80


@pytest.mark.parametrize(
    "figures",
    [
        native(causes.KEY_CHANGED, 99),
        native(causes.KEY_EXISTS, 99),
        ClientFigures(SHOP, {"evalsha": 100}, {"NOSCRIPT": 50, "BUSYGROUP": 50}),
        ClientFigures(SHOP, {"put": 100}, {"conflict": 99}),
    ],
)
def test_a_lost_race_is_no_failure(figures):
    assert finding("refusals", reported(figures)) is None
    assert not failures_of(figures) and not refused_share([reported(figures)])


@pytest.mark.parametrize(
    "figures",
    [
        native(causes.TOO_MANY_SIBLINGS, 2, requests=2),
        native(causes.TOO_MANY_SIBLINGS, 40, requests=10_000),
        native(causes.NO_MAJORITY, 100),
    ],
    ids=["a few", "a small share", "one that a retry may end"],
)
def test_other_failures_are_no_finding_of_this_rule(figures):
    assert finding("refusals", reported(figures)) is None


def test_a_burst_of_mistakes_is_no_finding():
    assert finding("refusals", reported(native(causes.BAD_CONTEXT, 80), 2)) is None


def test_refused_connections_count():
    pool = ClientFigures(SHOP, {"get": 13}, connections=500)
    found = finding("refusals", reported(pool, 1, connections_refused=33))
    assert found.state == WARN and "33 connections" in found.detail and "shop" in found.detail
    assert refused_share([reported(pool, 1, connections_refused=33)]) == 33 / 46


@pytest.mark.parametrize(("ago_ms", "state"), [(1_000, WARN), (config.OVERSIZED_WARN_MS, OK)])
def test_an_oversized_put_is_a_warning_for_a_minute_and_a_remark_after_that(ago_ms, state):
    found = finding("sizes", report(N1, oversized=(OversizedView(b"page:", 1, WALL - ago_ms),)))
    assert found.state == state and "page:" in found.detail

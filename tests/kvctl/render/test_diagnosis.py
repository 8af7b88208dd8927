"""The rules that judge history, on made-up measurements. `make test-incidents` has real ones."""

import re

import pytest
from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory, NodeHistory
from kvctl.facts.diagnosis.causes import RULES, Diagnosis, most_important_first, notes, unseen
from kvctl.facts.diagnosis.injected import Injection, ended_injections, labelled
from kvctl.facts.diagnosis.shared import mark_shared, without_repeats
from kvctl.facts.diagnosis.summaries import suspects, with_details
from kvctl.facts.rules import FAIL, OK, WARN, Finding
from kvctl.render.cluster import check_view
from kvctl.render.diagnosis import diagnosis_view
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.events import FAULT_EXPIRED, FAULT_STARTED
from kvnode.protocol.measurements import (
    KILLED,
    ClientFigures,
    KeyFigures,
    LinkFigures,
    NodeCondition,
    NodeSample,
    Start,
    Timing,
)
from kvnode.protocol.requests import Event
from kvnode.protocol.storedevents import upgraded
from tests.harness.source import ROOT

NODES = "n1", "n2", "n3"
BEGIN_MS = 14 * 3_600_000
END_MS = BEGIN_MS + 600_000
GB = 2**30
WEB = ClientFigures(ClientLabel("redis", "10.0.0.8", b"web"), {"get": 100}, took_ms=200, work_ms=5)
CRON = ClientLabel("redis", "10.0.0.9", b"cron")


def timing(count, ms):
    return Timing(count, count * ms, ms, ms)


def links(node, rtt_ms=0.5, retransmits=0):
    link = LinkFigures("", 8, timing(8, rtt_ms), rtt_ms, segments=200, retransmits=retransmits)
    return tuple(replace(link, peer=peer) for peer in NODES if peer != node)


def healthy(node, second):
    return NodeSample(
        since_ms=BEGIN_MS + second * 1_000,
        until_ms=BEGIN_MS + second * 1_000 + 2_000,
        cpu_ms=100,
        busy_ms=80,
        syncs=timing(50, 2),
        requests=100,
        latency={36: 100},
        keys=10_000,
        disk_free_bytes=100 * GB,
        links=links(node),
        clients=(WEB,),
    )


def history(seconds=range(120, 600), victims=("n3",), starts=(), **fields):
    """Ten minutes, in some of which the victims have these figures, or functions of the second."""

    def sample(node, second):
        if node not in victims or second not in seconds:
            return healthy(node, second)
        values = {name: each(second) if callable(each) else each for name, each in fields.items()}
        return replace(healthy(node, second), **values)

    return ClusterHistory(
        {
            node: NodeHistory(
                wall_ms=END_MS,
                step_s=2,
                samples=tuple(sample(node, second) for second in range(0, 600, 2)),
                starts=starts if node in victims else (),
            )
            for node in NODES
        }
    )


def restarts(*exits):
    return tuple(Start(END_MS - 70_000 + 22_000 * i, i, how) for i, how in enumerate(exits))


def named(found):
    return [(finding.rule, *finding.subjects) for finding in found]


def with_cron(commands, **figures):
    return {"clients": (WEB, ClientFigures(CRON, commands, **figures))}


def lookups(before, after, **later):
    """Hits and misses that change after two minutes."""

    def counters(second):
        hits, misses = before if second < 120 else after
        return {"hits_redis": hits, "misses_redis": misses} | ({} if second < 120 else later)

    return {"seconds": range(600), "counters": counters}


SLOW_DISK = {"syncs": timing(10, 150)}
PAUSED = {"pauses": timing(1, 450)}
STARVED = {"cpu_wait_ms": 1_800, "pauses": timing(5, 250)}
OVERLOADED = {"requests": 20_000, "busy_ms": 1_950, "cpu_ms": 1_900}
CONTENDED = {"hot_keys": (KeyFigures(b"stock", writes=80, took_ms=8_000, conflicts=80),)}
SCANNING = with_cron({"keys": 10}, took_ms=1_800, rows=100_000)
SCRUBBING = {"background_ms": {"scrub": 1_900}, "busy_ms": 1_500}
LIMITED = {"pauses": timing(20, 55)}
REFUSED = {"errors": 40} | with_cron({"set": 40}, errors={"CLUSTERDOWN": 40}, work_ms=4)
LEAKING = {
    "connections": lambda second: second - 120,
    "clients": lambda second: (WEB, ClientFigures(CRON, {"ping": 2}, connections=second - 120)),
}
CUT_OFF = {"seconds": [120], "counters": {"subscribers_cut_off": 1}}
PAST = range(120, 160)
LONG = range(120, 500)
HINTED = {"conditions": {"hints": 2_000, "needs repair": 2_000}}
FALL = {"seconds": [120], "keys": 7_000, "keys_removed": 3_000}


def test_a_slow_disk_is_told_with_its_figures_and_its_time():
    (finding,) = notes(history(**SLOW_DISK))
    assert finding.detail == (
        "n3's disk is slow: syncs take 150ms, against 2.0ms on the others, since 14:02:00 UTC"
    )
    assert [series.label for series in finding.evidence[0].series] == ["n3", "n1", "n2"]
    (finding,) = notes(history(range(120, 180), ("n1", "n2"), **SLOW_DISK))
    assert finding.detail.startswith("the disks of n1 and n2 were slow")
    assert finding.detail.endswith("from 14:02:00 to 14:03:00 UTC")


@pytest.mark.parametrize(
    ("figures", "expected"),
    [
        ({"starts": restarts("killed", "killed", "killed")}, ("restart loop", "n3")),
        ({"starts": restarts("failed")}, ("crash", "n3")),
        (PAUSED, ("stalled process", "n3")),
        (STARVED, ("stalled process", "n3")),
        ({"links": links("n3", 80)}, ("bad link", "n3")),
        ({"links": links("n3", retransmits=20)}, ("bad link", "n3")),
        ({"links": links("n3", 80)[:1]}, ("bad link", "n1", "n3")),
        ({"syncs": Timing(), "pending_sync_ms": 9_000}, ("slow disk", "n3")),
        ({"seconds": [120], "syncs": timing(1, 20_000)}, ("slow disk", "n3")),
        ({"disk_free_bytes": lambda second: 100 * GB - second * 10**7}, ("filling disk", "n3")),
        (
            FALL | {"deletes": 3_000} | with_cron({"del": 30}, deletes=3_000),
            ("mass removal", "cron"),
        ),
        (FALL | with_cron({"flushdb": 1}), ("mass removal", "cron")),
        (FALL | {"expired": 3_000}, ("mass removal",)),
        (CONTENDED, ("contended key", "stock")),
        (SCANNING, ("expensive client", "cron")),
        (OVERLOADED, ("overload", "n3")),
        (
            OVERLOADED | {"busy_ms": 1_500} | with_cron({"set": 20_000}, took_ms=40_000),
            ("overload", "n3"),
        ),
        (SCRUBBING | {"latency": {50: 100}}, ("background work", "n3")),
        (with_cron({"sadd": 9}, errors={"WRONGTYPE": 9}), ("client errors", "cron")),
        (STARVED | {"victims": NODES}, ("cpu shortage", *NODES)),
        (LIMITED, ("cpu limit", "n3")),
        (STARVED | {"throttled_ms": 1_500}, ("cpu limit", "n3")),
        (with_cron({"eval": 4}, work_ms=600), ("expensive client", "cron")),
        (with_cron({"keys": 1}, rows=7_000, work_ms=140), ("expensive client", "cron")),
        (
            {"hot_keys": (KeyFigures(b"stock", conflicts=80, aborts=80),)},
            ("contended key", "stock"),
        ),
        ({"queues": lambda second: {b"jobs": 5 * second}}, ("growing queue", "jobs")),
        (with_cron({"eval": 90}, took_ms=40_000), ("unexplained", "n3")),
        ({"stream_backlogs": lambda second: {b"jobs": 5 * second}}, ("growing queue", "jobs")),
        ({"native_connections": lambda second: second - 120}, ("connection leak",)),
        ({"counters": {"connections_refused": 3}}, ("connection limit", "n3")),
        (lookups((95, 5), (40, 60)), ("more misses",)),
        ({"hot_keys": (KeyFigures(b"cart", siblings=12),)}, ("many siblings", "cart")),
        (LEAKING, ("connection leak", "cron")),
        (LEAKING | {"clients": ()}, ("connection leak",)),
        (CUT_OFF | with_cron({}, cut_off=1), ("slow subscriber", "cron")),
        (CUT_OFF, ("slow subscriber",)),
        ({"silent_peers": {"n1": 2_000}}, ("network partition", "n1", "n3")),
        ({"unheard_peers": {"n1": 2_000}}, ("bad link", "n1", "n3")),
        ({"seconds": PAST, "disk_free_bytes": GB // 4}, ("failed check", "n3")),
        ({"latency": {70: 100}}, ("unexplained", "n3")),
        # A cause with its symptoms.
        (REFUSED | {"conditions": {"disk full": 2_000}}, ("full disk", "n3")),
        (REFUSED | {"counters": {"cache_writes_refused": 40}}, ("full cache",)),
        (REFUSED | {"conditions": {"votes": 2_000}}, ("failed check", "n3")),
        (SLOW_DISK | {"latency": {70: 100}}, ("slow disk", "n3")),
        (STARVED | SLOW_DISK | {"links": links("n3", 80)}, ("stalled process", "n3")),
        (SLOW_DISK | CONTENDED | with_cron({"set": 10}, took_ms=1_500), ("slow disk", "n3")),
        (SCANNING | OVERLOADED, ("expensive client", "cron")),
        (OVERLOADED | {"syncs": timing(9, 40), "links": links("n3", 80)}, ("overload", "n3")),
    ],
)
def test_each_cause_gives_one_finding(figures, expected):
    (finding,) = found = notes(history(**figures))
    assert named(found) == [expected]
    assert finding.effect and finding.next and finding.evidence[0].series[0].points


@pytest.mark.parametrize(
    "figures",
    [
        {},
        {"victims": NODES, "starts": restarts("first", "clean", "clean")},
        SLOW_DISK | {"seconds": [120]},
        SLOW_DISK | {"seconds": range(0, 600, 30)},
        PAUSED | {"seconds": range(0, 600, 60)},
        {"victims": NODES, "seconds": range(600), "syncs": timing(20, 30)},
        {"disk_free_bytes": lambda second: 50 * GB - second},
        {"hot_keys": (KeyFigures(b"popular", reads=9_000),)},
        {"hot_keys": (KeyFigures(b"jobs", writes=80, took_ms=400, conflicts=80),)},
        with_cron({"brpop": 10}, took_ms=1_900, work_ms=2),
        with_cron({"evalsha": 400}, work_ms=600),
        LIMITED | {"cpu_wait_ms": 1_000, "cpu_ms": 900},
        {"queues": lambda second: {b"jobs": 500 * (second % 10)}},
        {"queues": lambda second: {b"jobs": 9_000 - second}},
        with_cron({"eval": 90}, took_ms=8_000),
        {"stream_backlogs": lambda second: {b"jobs": 500 * (second % 10)}},
        {"connections": 500},
        {"connections": lambda second: second, "requests": lambda second: 10 * second},
        {"seconds": PAST, "conditions": {"recovering": 2_000}},
        {"seconds": [120], "silent_peers": {"n1": 2_000}},
        lookups((5, 95), (95, 5)),  # a cache warms up
        lookups((95, 5), (95, 300)),  # a client begins to poll
        lookups((300, 20), (0, 20)),  # workers run out of jobs
        lookups((0, 0), (0, 90)),
        lookups((95, 5), (90, 10), evicted=500),
        {"hot_keys": (KeyFigures(b"cart", siblings=3),)},
        {"seconds": [120], "hot_keys": (KeyFigures(b"cart", siblings=30),)},
        {"deletes": 5_000},
        FALL | {"counters": {"evicted": 3_000}},
        SCRUBBING,
        SCRUBBING | {"busy_ms": 1_950, "requests": 1_000},
        with_cron({"hello": 9, "client": 27, "get": 9}, errors={"ERR": 9}),
        with_cron({"get": 9}, errors={"MOVED": 9}),
    ],
)
def test_what_a_healthy_cluster_does_is_no_finding(figures):
    assert named(notes(history(**figures))) == []


def test_a_distant_site_is_no_slow_link():
    measured = history(range(600), links=links("n3", 80))
    for node in ("n1", "n2"):
        both = links(node)[0], links(node, 80)[1]
        measured.nodes[node] = history(range(600), [node], links=both).nodes[node]
    assert named(notes(measured)) == [("bad link", "n3")]
    assert notes(measured, {"n1": "east", "n2": "east", "n3": "west"}) == []


def test_a_symptom_stays_visible_under_its_cause():
    (finding,) = notes(history(**SLOW_DISK, **CONTENDED))
    assert "the key stock is contended" in finding.evidence[-1].text


def test_disks_that_are_about_as_slow_are_no_contrast():
    measured = history(victims=NODES, syncs=timing(10, 24))
    measured.nodes["n3"] = history(syncs=timing(10, 27)).nodes["n3"]
    (finding,) = notes(measured)
    assert "syncs take 27ms, and 24ms on the others" in finding.detail


def test_a_crash_before_the_first_saved_sample_has_no_duration():
    (finding,) = notes(history(starts=restarts(KILLED)))
    assert finding.detail == "n3 started again after a kill or a crash, at 14:08:50 UTC"


def test_a_slow_disk_does_not_explain_a_wrong_command():
    found = notes(history(**SLOW_DISK, **with_cron({"sadd": 9}, errors={"WRONGTYPE": 9})))
    assert named(found) == [("slow disk", "n3"), ("client errors", "cron")]


def test_what_lasts_comes_before_what_is_long_over():
    measured = history(**CONTENDED)
    measured.nodes["n1"] = history(range(60), ["n1"], **SLOW_DISK).nodes["n1"]
    assert named(notes(measured)) == [("contended key", "stock"), ("slow disk", "n1")]


def test_a_cause_comes_before_the_warnings_that_follow_from_it():
    states = {"hints": WARN, "members": WARN, "disk": OK, "damage": FAIL}
    present = [Finding(rule, state, "") for rule, state in states.items()]
    found = most_important_first(present, notes(history(**PAUSED, **SLOW_DISK)))
    assert [f.rule for f in found] == ["damage", "stalled process", "members", "slow disk", "hints"]


def test_notes_leave_the_verdict_and_the_rules_of_check_alone():
    present = [Finding("members", OK, "all up")]
    view = check_view(present, notes(history(**SLOW_DISK)))
    assert {**view.data, "notes": []} == check_view(present).data
    assert "[NOTE] slow disk: n3's disk is slow" in view.text


def test_names_cannot_steer_the_terminal():
    label = ClientLabel("redis", name=b"\x1b[2J\xff", user="\x1b")
    client = ClientFigures(label, {"\x1b": 9}, {"\x1b": 9})
    found = notes(history(clients=(client,)))
    found += notes(history(clients=(replace(client, took_ms=1_900, rows=10**6),)))
    found += notes(history(hot_keys=(KeyFigures(b"\x1b", conflicts=80, aborts=80),)))
    assert len(found) == 4
    assert "\x1b" not in diagnosis_view(found, Diagnosis(0, 1, found, [])).text


def test_it_says_what_it_could_not_see():
    whole = history().nodes["n1"]
    cut = replace(whole, samples=whole.samples[:30] + whole.samples[90:])
    measured = ClusterHistory({"n1": whole, "n2": cut}, {"n3": "did not answer"}, restricted=True)
    down, role, gap = unseen(measured, BEGIN_MS, END_MS)
    assert down.startswith("n3 did not answer")
    assert "role admin" in role
    assert gap == "n2 has no history for the 2m00s before 14:03:00 UTC"


def test_a_short_incident_is_found_behind_its_summary():
    fine = history(range(130, 140), **SLOW_DISK).nodes["n3"]
    summaries = [replace(s, until_ms=s.since_ms + 60_000) for s in fine.samples[::30]]
    summaries[2] = replace(summaries[2], syncs=Timing(1_300, 10_000, 150, 150))
    coarse = ClusterHistory({"n3": replace(fine, step_s=60, samples=tuple(summaries))})
    assert notes(coarse) == []
    assert suspects(coarse, END_MS) == [(BEGIN_MS + 120_000, BEGIN_MS + 180_000)]
    both = with_details(coarse, ClusterHistory({"n3": replace(fine, samples=fine.samples[55:95])}))
    assert named(notes(both)) == [("slow disk", "n3")]
    assert sum(sample.seconds for sample in both.nodes["n3"].samples) == 600


def test_the_manual_lists_the_rules_in_their_order():
    page = (ROOT / "docs/internals/diagnosis.md").read_text()
    order = page.partition("The rules rank in this order:")[2].partition("\n\n")[0]
    names = [rule.name for rule in RULES]
    assert re.findall(r"`(.+?)`", order) == list(dict.fromkeys(names))
    for place, rule in enumerate(RULES):
        assert set(rule.explained_by) <= set(names[:place])


def test_background_work_that_delays_requests_in_the_socket_shows_in_round_trips():
    measured = history(**SCRUBBING)
    assert not notes(measured)
    for peer in ("n1", "n2"):
        late = tuple(
            replace(link, rtt=timing(10, 8)) if link.peer == "n3" else link for link in links(peer)
        )
        measured.nodes[peer] = history(victims=[peer], links=late).nodes[peer]
    (finding,) = notes(measured)
    assert finding.detail.startswith("a scrub on n3 slows clients: a round trip to it is 8.0ms")


def test_steady_background_work_is_not_blamed_for_a_slow_moment():
    slow = range(120, 130)
    steady = history(
        range(600),
        busy_ms=400,
        background_ms=lambda second: {"cleanup": 340 if second in slow else 220},
        latency=lambda second: {50 if second in slow else 36: 100},
    )
    assert named(notes(steady)) == [("unexplained", "n3")]


def without_n3(seconds, **figures):
    """A history in which n1 and n2 do not hear n3 for some time."""
    return history(seconds, ("n1", "n2"), silent_peers={"n3": 2_000}, **figures)


def with_n3_stopped(seconds, how, **figures):
    measured = without_n3(seconds, **figures)
    samples = tuple(healthy("n3", second) for second in range(0, 600, 2) if second not in seconds)
    start = Start(BEGIN_MS + seconds.stop * 1_000, 2, how, BEGIN_MS + seconds.start * 1_000)
    measured.nodes["n3"] = replace(measured.nodes["n3"], samples=samples, starts=(start,))
    return measured


def test_a_partition_that_is_over_explains_its_errors():
    measured = without_n3(PAST)
    alone = history(PAST, silent_peers={"n1": 2_000, "n2": 2_000}, **REFUSED)
    measured.nodes["n3"] = alone.nodes["n3"]
    (finding,) = notes(measured)
    assert finding.detail == "the network cut n3 off from n1 and n2, from 14:02:00 to 14:02:40 UTC"
    assert "mostly CLUSTERDOWN" in finding.evidence[-1].text


def test_a_member_that_did_not_run_is_no_partition():
    assert named(notes(with_n3_stopped(PAST, "clean"))) == [("member down", "n3")]
    assert named(notes(with_n3_stopped(PAST, "killed"))) == [("crash", "n3")]
    paused = without_n3(PAST)
    paused.nodes["n3"] = history(PAST, pauses=timing(1, 1_900)).nodes["n3"]
    assert named(notes(paused)) == [("stalled process", "n3")]


def test_a_restart_is_a_finding_only_if_clients_got_errors():
    short = range(120, 130)
    assert notes(with_n3_stopped(short, "clean")) == []
    assert named(notes(with_n3_stopped(short, "clean", **REFUSED))) == [("member down", "n3")]


@pytest.mark.parametrize("condition", NodeCondition)
def test_each_condition_of_a_node_is_found_afterwards(condition):
    (finding,) = notes(history(LONG, conditions={condition.value: 2_000}))
    assert finding.rule == "full disk" or f"'{condition}'" in finding.evidence[0].text


def test_rings_and_versions_are_compared_between_nodes():
    measured = history(range(600), NODES, epoch=lambda second: 2 if second >= 120 else 1)
    assert notes(measured) == []
    late = history(range(600), epoch=lambda second: 2 if second >= 160 else 1)
    measured.nodes["n3"] = late.nodes["n3"]
    (finding,) = notes(measured)
    assert finding.detail.startswith("n3 had an older ring")
    (finding,) = notes(history(LONG, version="9"))
    assert finding.detail.startswith("n1, n2 and n3 ran different versions")


def test_a_rolling_upgrade_is_no_finding_while_it_goes_on():
    start = Start(BEGIN_MS + 300_000, 2, "clean")
    assert notes(history(LONG, starts=(start,), version="9", **HINTED)) == []
    assert notes(with_n3_stopped(range(120, 130), "clean", **HINTED)) == []


def test_hints_are_told_with_the_outage_that_caused_them():
    for seconds in (PAST, LONG):
        (finding,) = notes(with_n3_stopped(seconds, "clean", **HINTED))
        assert finding.evidence[1].text.endswith("would have reported 'hints' and 'needs repair'")


def test_a_moment_in_a_summary_does_not_count_as_all_of_it():
    blips = {"conditions": {"hints": 2_000, "writable": 2_000}, "silent_peers": {"n1": 2_000}}
    measured = history(range(120, 121), **blips)
    for name, node in measured.nodes.items():
        summaries = [replace(s, until_ms=s.since_ms + 30_000) for s in node.samples[::15]]
        measured.nodes[name] = replace(node, step_s=30, samples=tuple(summaries))
    assert notes(measured) == []


def test_a_long_partition_explains_errors_that_end_when_clients_move_on():
    measured = without_n3(LONG)
    measured.nodes["n3"] = history(PAST, **REFUSED).nodes["n3"]
    assert named(notes(measured)) == [("network partition", "n3")]


def test_a_rise_is_not_lost_to_a_cause_that_is_routine_or_mostly_earlier():
    slow = {"latency": {70: 100}}
    (finding,) = notes(history(PAST, conditions={"recovering": 2_000}, **slow))
    assert finding.evidence[-1].text == "probably as a result, latency rose on n3"
    measured = history(range(200, 400), **slow)
    measured.nodes["n1"] = history(range(204), ["n1"], **SLOW_DISK).nodes["n1"]
    assert named(notes(measured)) == [("slow disk", "n1"), ("unexplained", "n3")]


def test_a_busy_client_can_leak_too():
    def clients(second):
        return (ClientFigures(CRON, {"get": 5_000}, connections=second),)

    measured = history(range(600), connections=int, requests=5_000, clients=clients)
    assert named(notes(measured)) == [("connection leak", "cron")]


@pytest.mark.parametrize(
    ("figures", "said"),
    [
        ({"rows": 7_000, "work_by_command": {"mset": 20, "keys": 140}}, "KEYS: 140ms of work"),
        ({"rows": 4_000, "work_by_command": {"mset": 100, "keys": 60}}, "MSET: 2"),
        ({"rows": 7_000, "work_by_command": {"mset": 20, "scan": 140}}, "KEYS: 140ms of work"),
        ({"rows": 7_000}, "KEYS: "),
    ],
)
def test_the_command_that_cost_the_most_is_named(figures, said):
    (found,) = notes(history(**with_cron({"mset": 50, "keys": 1}, work_ms=160, **figures)))
    assert f"above all {said}" in found.detail and f"send {said[:4]} less often" in found.next


def test_a_client_that_only_waits_is_not_expensive():
    waiting = ClientFigures(WEB.client, {"eval": 4}, took_ms=1_900, work_ms=1)
    working = ClientFigures(CRON, {"eval": 4}, took_ms=1_900, work_ms=1_800)
    assert named(notes(history(clients=(waiting, working)))) == [("expensive client", "cron")]


def test_what_no_rule_explains_comes_with_what_changed_most():
    (finding,) = notes(history(PAST, latency={70: 100}, **with_cron({"hgetall": 300})))
    assert finding.detail.startswith("latency rose on n3, and no rule explains that")
    assert finding.evidence[1].text == "on n3, cron's hgetall commands a second went from 0 to 150"
    found = notes(history(conditions={"repair age": 2_000}, **REFUSED))
    assert named(found) == [("client errors", "cron"), ("unexplained", "n3")]


def test_the_time_before_a_node_existed_is_no_gap():
    measured = history(victims=NODES, starts=(Start(BEGIN_MS, 1, "first"),))
    assert list(unseen(measured, BEGIN_MS - 300_000, END_MS)) == []


def test_misses_are_told_with_eviction_and_the_new_writer():
    def clients(second):
        return (WEB,) if second < 120 else (WEB, ClientFigures(CRON, {"set": 20}))

    (finding,) = notes(history(clients=clients, **lookups((95, 5), (40, 60), evicted=50)))
    assert "evicts more keys, and 60 % of the redis reads miss, against 5 %" in finding.detail
    assert finding.evidence[-1].text.startswith("client cron")
    (finding,) = notes(history(**lookups((95, 5), (40, 60))))
    assert "evict" not in finding.detail


def test_a_node_at_its_limit_names_who_holds_the_connections():
    full = {"counters": {"connections_refused": 3}, "connections": 150}
    (finding,) = notes(history(**full, **with_cron({}, connections=140)))
    assert "client cron (redis, 10.0.0.9) holds 140" in finding.detail
    (finding,) = notes(history(**full, **with_cron({}, connections=20)))
    assert "cron" not in finding.detail


@pytest.mark.parametrize(
    ("second", "outcome", "is_quoted"),
    [(119, "done", True), (119, "started", False), (60, "done", False), (200, "done", False)],
)
def test_errors_are_told_with_the_destructive_command_before_them(second, outcome, is_quoted):
    measured = history(**with_cron({"Query": 9}, errors={"ResourceNotFoundException": 9}))
    text = f"ann sent DeleteTable of orders: {outcome}"
    event = upgraded(Event(1, BEGIN_MS + second * 1_000, "n1", "audit", text))
    measured.nodes["n1"] = replace(measured.nodes["n1"], events=(event,))
    (finding,) = notes(measured)
    assert (event.text in finding.evidence[-1].text) == is_quoted


FAULT = Injection(id="x1", kind="slow-disk", node="n3", since_ms=BEGIN_MS + 120_000)
SLOW_LINK = {"links": links("n3", 80)[:1]}
KILL = {"kind": "kill", "since_ms": END_MS - 80_000, "until_ms": END_MS - 71_000}


@pytest.mark.parametrize(
    ("figures", "fault", "is_injected"),
    [
        (SLOW_DISK, {}, True),
        (SLOW_DISK, {"kind": "delay"}, False),
        (SLOW_DISK, {"node": "n2"}, False),
        (SLOW_DISK, {"since_ms": BEGIN_MS + 200_000}, False),
        (SLOW_DISK, {"until_ms": BEGIN_MS + 200_000}, False),
        (SLOW_DISK | {"victims": ("n2", "n3")}, {}, False),
        (SLOW_LINK, {"kind": "delay", "peers": ("n1",)}, True),
        (SLOW_LINK, {"kind": "delay", "peers": ("n2",)}, False),
        (SLOW_LINK, {"kind": "drop"}, False),
        (PAUSED, {"kind": "pause"}, True),
        (STARVED, {"kind": "pause"}, False),
        ({"starts": restarts("killed")}, KILL, True),
        ({"starts": restarts("killed", "killed", "killed")}, KILL, False),
    ],
)
def test_a_finding_is_injected_only_if_kind_nodes_and_time_fit(figures, fault, is_injected):
    measured = history(**figures)
    (finding,) = notes(measured)
    result = labelled(finding, [replace(FAULT, **fault)], measured)
    assert (result.injected == ("x1",)) == ("fault heal" in result.next) == is_injected


@pytest.mark.parametrize(
    ("figures", "fault", "is_injected"),
    [
        ({"expired": 3_000}, {}, True),
        ({"expired": 3_000}, {"id": "x1-1000"}, False),
        ({"expired": 3_000}, {"id": "x1"}, False),
        ({"expired": 3_000}, {"since_ms": BEGIN_MS, "until_ms": BEGIN_MS + 5_000}, False),
        ({"deletes": 3_000}, {}, False),
    ],
)
def test_a_mass_removal_is_injected_only_if_expiring_test_keys_account_for_it(
    figures, fault, is_injected
):
    measured = history(**FALL, **figures)
    (finding,) = notes(measured)
    written_ms = BEGIN_MS + 120_000 - 600_000
    loss = Injection(
        id="x1-3000", kind="lose-writes", node="n3", since_ms=written_ms, until_ms=written_ms + 900
    )
    assert bool(labelled(finding, [replace(loss, **fault)], measured).injected) == is_injected


def test_a_fault_that_is_over_is_known_from_the_events():
    measured = history()
    events = [
        FAULT_STARTED(id="x1", fault="slow-disk", seconds=30).event(1, FAULT.since_ms, "n3"),
        FAULT_EXPIRED(id="x1", fault="slow-disk").event(2, END_MS, "n3"),
    ]
    measured.nodes["n3"] = replace(measured.nodes["n3"], events=tuple(events))
    assert ended_injections(measured) == [replace(FAULT, until_ms=END_MS)]


def test_a_shared_disk_is_one_finding_for_people_and_several_for_programs():
    found = notes(history(victims=NODES, disk_free_bytes=lambda s: 100 * GB - s * 10**7))
    marked = mark_shared(found, {"n1": "a", "n2": "a", "n3": "b"})
    assert [finding.subjects for finding in without_repeats(marked)] == [("n1",), ("n3",)]
    view = diagnosis_view(marked, Diagnosis(BEGIN_MS, END_MS, marked, []))
    assert view.text.count("[NOTE]") == 2 and "for n2, on the same disk" in view.text
    assert [finding["same_as"] for finding in view.data["findings"]] == [None, "n1", None]


def test_contention_advice_fits_the_commands_and_yields_to_a_cpu_shortage():
    assert "transactions" not in notes(history(**CONTENDED))[0].next
    assert "transactions" in notes(history(**CONTENDED, **with_cron({"exec": 9})))[0].next
    starved = notes(history(victims=NODES, **CONTENDED, **STARVED))
    assert [finding.rule for finding in starved] == ["cpu shortage"]


def test_a_clock_that_was_wrong_is_named_although_all_nodes_saw_the_skew():
    skew = {"seconds": range(120, 200), "conditions": {"clock skew": 2_000}}
    seen = history(victims=NODES, **skew)
    assert named(notes(seen)) == [("failed check", *NODES)]
    wrong = history(clock_error_ms=-10_000, **skew).nodes["n3"]
    (found,) = notes(ClusterHistory(seen.nodes | {"n3": wrong}))
    assert found.subjects == ("n3",) and "the clock of n3 was 10s behind" in found.detail

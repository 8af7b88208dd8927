"""Commands whose answer depends on every member hear both sides of a network partition."""

from contextlib import nullcontext
from types import SimpleNamespace

from kvctl.cli.nodes.up import tell_preset
from kvctl.operate.caches import is_cache
from kvnode.protocol.annotations import Annotation
from kvnode.protocol.caches import budget_name
from kvnode.protocol.reports import Setting
from tests.harness.kvctl.reports import N1, N2, N3, cluster, report


def split_client(**beyond):
    """Its node n1 reaches n2 alone. `beyond` is what only the report of n3 says."""
    near = cluster(report(N1, annotations=()), report(N2, annotations=()))
    far = cluster(report(N3, **beyond), asked=N3)
    admin = SimpleNamespace(status=lambda *_, **__: near, ask_each=lambda *_: {N3: far})
    return SimpleNamespace(admin=admin, db=5)


def test_a_cache_that_only_the_other_side_knows_is_a_cache():
    assert is_cache(split_client(annotations=(Annotation(1, budget_name(5), 1_000_000),)))
    assert not is_cache(split_client(annotations=()))


def test_a_preset_that_is_overridden_on_the_other_side_is_reported():
    client = split_client(settings=(Setting("allow_flush", "False", "flag"),))
    local = SimpleNamespace(
        spec=SimpleNamespace(preset="redis"), client=lambda: nullcontext(client)
    )
    notes = []
    tell_preset(SimpleNamespace(note=notes.append), local, ready=True)
    assert "allow_flush = false (overridden)" in notes[0]

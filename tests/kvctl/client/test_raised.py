"""A program that looks at no result still learns of each failure, and loses nothing by a slip."""

import asyncio
import pickle

import pytest

from kvctl import DELETE, AsyncClient, Conflict, Invalid, Item, KvError, Unavailable, Written
from tools.live.procs import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("raised"), 1) as running:
        yield running


@pytest.fixture
def kv(cluster):
    with cluster.client(timeout=20) as client:
        yield client


def test_a_batch_raises_its_first_failure_with_all_results(kv):
    kv.put("taken", b"old")
    with pytest.raises(Conflict, match=r"'taken': .*\(2 of 3 keys failed\)") as raised:
        kv.put_many({"free": b"new", "taken": b"new", "large": bytes(20_000)}, if_absent=True)

    error = pickle.loads(pickle.dumps(raised.value))
    assert {key: type(result) for key, result in error.results.items()} == {
        "free": Written,
        "taken": Conflict,
        "large": Invalid,
    }
    assert (error.cause, error.applied) == ("key_exists", "maybe")
    assert error.results["taken"].applied == "no"
    assert kv.get("free").value == b"new"


def test_a_batch_without_a_quorum_raises(tmp_path):
    pairs = {f"order:{number}": b"paid" for number in range(5)}
    with Cluster(tmp_path, 3) as cluster, cluster.client(timeout=1) as kv:
        cluster.kill("n2")
        cluster.kill("n3")
        for call in (kv.put_many, kv.delete_many, kv.get_many):
            with pytest.raises(KvError, match="5 of 5 keys failed") as raised:
                call(pairs)
            assert list(raised.value.results) == list(pairs)
        results = kv.put_many(pairs, return_errors=True)
        assert {type(result) for result in results.values()} == {Unavailable}


def test_an_absent_key_is_no_failure(kv):
    (item,) = kv.get_many(["never written"]).values()
    assert isinstance(item, Item) and not item.found
    assert isinstance(kv.delete_many(["never written"])["never written"], Written)


def test_the_asynchronous_client_raises_too(cluster):
    async def write():
        async with AsyncClient(cluster.endpoints) as kv:
            await kv.put_many({"number": 5})

    with pytest.raises(Invalid, match="not int") as raised:
        asyncio.run(write())
    assert raised.value.applied == "no"


def test_a_function_that_forgets_its_return_deletes_nothing(kv):
    carts = kv.typed(list[str])
    carts.put("cart", ["milk"])
    with pytest.raises(Invalid, match="returned None") as raised:
        carts.update("cart", lambda cart: cart.append("tea"))
    assert "DELETE" in raised.value.hint
    assert carts.get("cart") == ["milk"]

    carts.update("cart", lambda _: DELETE)
    carts.update("cart", lambda _: None)
    assert not kv.exists("cart")


def test_a_merge_that_forgets_its_return_drops_no_sibling(kv):
    kv.put("forked", b"a")
    kv.put("forked", b"b", siblings=True)
    with pytest.raises(Invalid, match="not NoneType"):
        kv.update("forked", lambda old: (old or b"") + b"c", merge=lambda _: None)
    assert len(kv.get("forked").siblings) == 2


def test_a_transaction_that_only_changes_its_argument_is_refused(kv):
    kv.transaction(["a", "b"], lambda _: {"a": b"1", "b": b"2"})

    def without_b(old):
        del old["b"]
        return old

    with pytest.raises(Invalid, match="changed its argument"):
        kv.transaction(["a"], lambda old: old.update(a=b"3"))
    with pytest.raises(Invalid, match="deletes no key"):
        kv.transaction(["a", "b"], without_b)
    assert kv.transaction(["a", "b"], lambda _: None) == {"a": b"1", "b": b"2"}
    assert kv.transaction(["a", "b"], lambda _: {"b": DELETE}) == {"a": b"1", "b": None}

"""A lock has one holder at a time, and a holder that has lost it is told."""

from __future__ import annotations

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvctl import AsyncClient, Client, Conflict, Indeterminate, Invalid, LockLost, Misused
from kvctl.client import lockrequests
from kvctl.client.lease import TTL_ERROR_S, Lease
from kvnode.protocol import causes
from kvnode.protocol.requests import Put
from tests.conftest import eventually


@pytest.fixture(scope="module")
def address(three):
    return json.loads(three("status", "-o", "json").out)["nodes"][0]["address"]


@pytest.fixture
def kv(address):
    with Client(address, timeout=20) as client:
        yield client


def test_holders_take_turns_with_growing_tokens(kv) -> None:
    log = []

    def work(_: int) -> None:
        with kv.lock("turns") as held:
            log.append(held.token)
            assert json.loads(kv.get("turns").value)["pid"]
            log.append(held.token)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(24)))

    assert log == sorted(log) and len(set(log)) == 24
    assert not kv.exists("turns")


def test_tasks_take_turns_too_and_renew(address) -> None:
    log = []

    async def work(kv: AsyncClient, *, lingers: bool) -> None:
        async with kv.lock("tasks", ttl=5) as held:
            log.append(held.token)
            ends = (await kv.get("tasks")).expires_at
            async for item in kv.watch("tasks"):
                if not lingers or item.expires_at > ends:
                    break
            log.append(held.token)

    async def main() -> None:
        async with AsyncClient(address, timeout=20) as kv:
            await asyncio.gather(*(work(kv, lingers=not each) for each in range(4)))

    asyncio.run(main())
    assert log == sorted(log) and len(set(log)) == 4


def test_a_waiter_gives_up_and_does_not_poll(kv, monkeypatch) -> None:
    with kv.lock("busy", ttl=60):
        reads, get = [], lockrequests.requests.get
        monkeypatch.setattr(
            lockrequests.requests, "get", lambda *a, **k: reads.append(1) or get(*a, **k)
        )
        for wait in (0, 1.2):
            with pytest.raises(Conflict) as refused, kv.lock("busy", wait=wait):
                pytest.fail("two holders")
            assert refused.value.cause == causes.LOCK_HELD
        assert len(reads) <= 4


def test_the_lock_of_a_dead_holder_passes_on_after_its_lease(kv, address) -> None:
    with Client(address, timeout=20) as dying:
        lock = dying.lock("orphan", ttl=3)
        first = lock.acquire()

    with kv.lock("orphan") as second:
        assert first.lost and second.token > first.token
        with pytest.raises(LockLost) as lost:
            lock.release()
        assert lost.value.cause == causes.LEASE_ENDED


@pytest.mark.parametrize("mode", [None, "eventual"])
def test_a_holder_releases_only_its_own_hold(kv, mode) -> None:
    lock = kv.lock(f"broken {mode}", ttl=60)
    first = lock.acquire()
    kv.delete(first.key, mode=mode, w="all")

    with kv.lock(first.key, wait=0) as second:
        with pytest.raises(LockLost) as lost:
            lock.release()
        assert lost.value.cause == causes.LOCK_REMOVED
        assert kv.exists(first.key) and second.token > first.token


def test_a_sibling_ends_the_hold_and_is_kept(kv) -> None:
    with pytest.raises(LockLost) as lost, kv.lock("pair", ttl=5) as held:
        kv.put("pair", b"stray", siblings=True)
        assert eventually(lambda: held.lost)

    assert lost.value.cause == causes.LOCK_HAS_SIBLINGS
    assert b"stray" in [sibling.value for sibling in kv.get("pair").siblings]
    kv.delete("pair")
    with kv.lock("pair", wait=0) as again:
        assert again.token > held.token


def test_an_error_of_the_block_is_not_hidden_by_the_loss(kv) -> None:
    with pytest.raises(ZeroDivisionError) as raised, kv.lock("failing"):
        kv.put("failing", b"other")
        raise ZeroDivisionError

    assert raised.value.__notes__ and kv.get("failing").value == b"other"


@pytest.mark.parametrize("value", [b"", b"milk", b'{"lock":1}'])
def test_another_value_is_refused_and_kept(kv, value) -> None:
    kv.put("cart", value)
    with pytest.raises(Invalid) as refused, kv.lock("cart"):
        pytest.fail("it was taken")

    item = kv.get("cart")
    assert (refused.value.cause, item.value, item.register) == (causes.NOT_A_LOCK, value, False)


def test_a_cache_is_refused(three, address) -> None:
    assert three("cache", "set", "5", "16MB", "--yes").code == 0
    with Client(address, timeout=20, db=5) as cache:
        with pytest.raises(Invalid) as refused, cache.lock("k"):
            pytest.fail("it was taken")
        assert refused.value.cause == causes.LOCK_IN_CACHE and not cache.exists("k")


@pytest.mark.parametrize("is_applied", [True, False])
def test_a_write_without_an_answer_neither_loses_nor_leaves_the_lock(kv, is_applied) -> None:
    do, fates = kv._do, iter([True, False] * 9)

    def unanswered(via, timeout, make, *args, **options):
        if make is lockrequests.read or not next(fates):
            return do(via, timeout, make, *args, **options)
        if is_applied:
            assert isinstance(do(via, timeout, make, *args, **options).ask, Put)
        raise Indeterminate("no answer", maybe_applied=True)

    kv._do = unanswered
    with kv.lock("unsure", ttl=60, wait=30) as held:
        held.check()
    del kv._do

    assert not kv.exists("unsure")


def test_wrong_uses_are_refused(kv) -> None:
    with pytest.raises(TypeError, match="ttl, wait"):
        kv.lock("k", timeout=5)
    for options in ({"ttl": 1}, {"ttl": None}, {"wait": -1}, {"wait": True}):
        with pytest.raises(Invalid):
            kv.lock("k", **options)
    lock = kv.lock("once")
    with lock as held, pytest.raises(Misused):
        lock.acquire()
    with pytest.raises(Misused):
        held.check()
    with lock as again:
        assert again.token > held.token


def test_a_lease_counts_from_sending_and_is_not_revived() -> None:
    now = [101.0]
    lease = Lease(b"k", 10, lockrequests.new_holder(), lambda: now[0])
    assert not lease.on_taken("slow", 6, sent_at=96.0)
    assert lease.on_taken("first", 7, sent_at=100.0)
    assert lease.renew_at < lease.stop_at < lease.ends_at < 110 - TTL_ERROR_S

    now[0] = 108.0
    lease.on_renewed("second", sent_at=103.0)
    assert 3.7 < lease.remaining < 3.75

    now[0] = 111.75
    lease.on_renewed("third", sent_at=111.0)
    assert (lease.lost, lease.remaining, lease.token) == (True, 0, 7)

"""A lock: takes its key, renews it in the background, and releases it.

Promises: every write replaces one version that was read or written here, so none touches another
holder's value. Never: decides what a key or a clock means: `lease.py` does.
"""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import TYPE_CHECKING

from kvctl.client import lockrequests, requests
from kvctl.client.background import Background
from kvctl.client.clocks import monotonic
from kvctl.client.errors import Conflict, KvError, Misused, Unavailable
from kvctl.client.lease import Lease, held_by_another, lock_ttl_s
from kvctl.client.operations import PASSING, Operations
from kvctl.client.watching import KeyWatch
from kvnode.protocol import causes

if TYPE_CHECKING:
    from kvctl.client.items import Item

RETRY_S = 0.1
"""The pause after a request that has failed."""
RELEASE_ATTEMPTS = 3


class KeyLock:
    """What `lock` of a client returns. It serves one hold at a time, and is not reentrant."""

    def __init__(
        self,
        client: Operations,
        key: requests.Key,
        ttl: requests.Ttl,
        wait: requests.Ttl | None,
    ) -> None:
        """Raises `Invalid`."""
        self._client = client
        self._key = requests.key_bytes(key)
        self._ttl_s = lock_ttl_s(ttl)
        self._wait_s = lockrequests.wait_s(wait)
        self._unused = [True]
        """Empty while it is in use. Only one thread can pop the element."""
        self._held: tuple[Lease, Background] | None = None

    def __enter__(self) -> Lease:
        return self.acquire()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        try:
            self.release()
        except Conflict as loss:
            if error is None:
                raise
            error.add_note(str(loss))

    def acquire(self, on_wait: Callable[[KvError], None] | None = None) -> Lease:
        """Take the lock, as entering the block does. `on_wait` is told each reason to wait."""
        try:
            self._unused.pop()
        except IndexError:
            raise Misused("this lock object is in use", "call lock() for each hold") from None
        try:
            lease = Lease(self._key, self._ttl_s, lockrequests.new_holder(), monotonic)
            self._take(lease, on_wait or (lambda _: None))
        except BaseException:
            self._unused.append(True)
            raise
        renewal = Background()
        self._held = lease, renewal
        renewal.start(lambda: self._keep(lease, renewal))
        return lease

    def release(self) -> None:
        """Give the lock up, as leaving the block does. Raises `LockLost` if it was lost before.

        If the cluster cannot be reached, the lock is left to expire.
        """
        if self._held is None:
            raise Misused("this lock is not held")
        (lease, renewal), self._held = self._held, None
        lease.on_leaving()
        try:
            renewal.stop()
            if not renewal.is_inherited:
                self._remove(lease)
        finally:
            self._unused.append(True)
        lease.raise_loss()

    def _take(self, lease: Lease, on_wait: Callable[[KvError], None]) -> None:
        give_up_at = monotonic() + self._wait_s
        watch = KeyWatch(self._key, mode="strong", repeats=True)
        items: list[Item] = []
        while True:
            try:
                item = items.pop() if items else self._read()
                if lease.may_take(item):
                    if self._claim(lease):
                        return
                    continue
                refusal = held_by_another(item)
                if monotonic() >= give_up_at:
                    raise refusal
                on_wait(refusal)
                while not items and (left_s := give_up_at - monotonic()) > 0:
                    items = self._client._watch_once(watch, left_s)
            except PASSING as error:
                if monotonic() >= give_up_at:
                    raise
                on_wait(error)
                self._client._sleep(RETRY_S)

    def _claim(self, lease: Lease) -> bool:
        """Write over the version that was read. False if another client was faster."""
        sent_at = monotonic()
        try:
            version = self._write(lease)
        except Conflict as error:
            if error.cause not in lockrequests.RACES:
                raise
            return False
        if version is None:
            return False
        if not lease.on_taken(version.context, version.time, sent_at):
            raise Unavailable.of(causes.LOCK_TOO_SLOW(), maybe_applied=True).about(self._key)
        return True

    def _keep(self, lease: Lease, renewal: Background) -> None:
        """Renew the lease until it is released or lost."""
        pause_s = lease.renew_at - monotonic()
        while renewal.pause(pause_s) and not lease.lost:
            try:
                self._renew(lease)
                pause_s = lease.renew_at - monotonic()
            except KvError as error:
                lease.on_failed_renewal(error)
                pause_s = RETRY_S

    def _renew(self, lease: Lease) -> None:
        if lease.context is None and not lease.on_read(self._read()):
            return
        sent_at = monotonic()
        version = self._write(lease)
        if version is not None:
            lease.on_renewed(version.context, sent_at)

    def _remove(self, lease: Lease) -> None:
        """Delete the key if it has this hold."""
        may_be_removed = False
        for _ in range(RELEASE_ATTEMPTS):
            try:
                if lease.context is None:
                    item = self._read()
                    if (may_be_removed and not lease.is_in(item)) or not lease.on_read(item):
                        return
                context, lease.context = lease.context, None
                self._client.delete(self._key, mode="strong", if_match=context)
            except KvError as error:
                may_be_removed |= error.applied == "maybe"
            else:
                return

    def _read(self) -> Item:
        return requests.item_of(self._client._do(None, None, lockrequests.read, self._key))

    def _write(self, lease: Lease) -> lockrequests.LockVersion | None:
        """Whatever becomes of this write, the version that it names cannot serve again."""
        context, lease.context = lease.context, None
        call = self._client._do(None, None, lockrequests.write, lease, context)
        return lockrequests.version_of(call)

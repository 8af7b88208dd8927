"""Transactions that only read, and that meet large collections.

Promises: the replies are those of the moment at which the heads were read, however long the pages
take. Never: locks a key, unless pages keep changing before they are fetched.

A read in a weaker mode takes one owner's head. It needs a majority only if that head's pages are not found.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Content, Reply, builtin
from kvnode.core.state.local import Local
from kvnode.core.state.questions import Asker
from kvnode.core.tasks.scheduler import Coroutine
from kvnode.core.transactions.copies import STALE_HEAD
from kvnode.core.transactions.evaluator import Batch, Evaluator, MoreKeys
from kvnode.core.transactions.locking import reply_of
from kvnode.protocol.messages import Failed, Get
from kvnode.protocol.transactions import KeyStep, Transact

VERSION = b"kv:version"


class PagedReads:
    """Those of one node."""

    def __init__(self, local: Local, rids: Asker, evaluator: Evaluator) -> None:
        self._local = local
        self._rids = rids
        self._evaluator = evaluator

    def read(self, batch: Batch, keys: list[bytes]) -> Coroutine[Reply | Failed]:
        """Carry out a batch of one. Ends with its packed replies, or `STALE_HEAD` if it needs locks."""
        request = batch.requests[0][1]
        for attempt in range(config.PAGED_READS_MAX):
            if attempt == 0 and request.reads_weakly:
                contents = yield from self._weakly(request, keys[0])
            else:
                contents = yield from self._at_one_moment(request, keys)
            if not isinstance(contents, dict):
                return contents
            evaluated = yield from self._evaluator.evaluate(batch, contents)
            assert not isinstance(evaluated, MoreKeys)
            if evaluated is not STALE_HEAD:
                return evaluated if isinstance(evaluated, Failed) else evaluated[0]
        return STALE_HEAD

    def _weakly(
        self, request: Transact, key: bytes
    ) -> Coroutine[dict[bytes, Content] | Reply | Failed]:
        get = Get(self._rids.next(), key, request.r, request.read_mode, request.timeout_ms)
        content = yield from self._evaluator.copies.read(get)
        return content if isinstance(content, Failed) else {key: content}

    def _at_one_moment(
        self, request: Transact, keys: list[bytes]
    ) -> Coroutine[dict[bytes, Content] | Reply | Failed]:
        if len(keys) == 1 and not request.watched:
            content = yield from self._evaluator.copies.get(keys[0], request.timeout_ms)
            return content if isinstance(content, Failed) else {keys[0]: content}
        versioned = [*dict.fromkeys(step.key for step in request.steps if step.function == VERSION)]
        steps = [KeyStep(key, builtin.READ_STORED) for key in keys]
        steps += [KeyStep(key, VERSION) for key in versioned]
        rid = self._rids.next()
        (answer,) = yield [replace(request, rid=rid, steps=tuple(steps), pipelined=False)]
        replies = reply_of(answer)
        if not isinstance(replies, tuple):
            return replies
        contents = dict(zip(keys, map(builtin.content_in, replies), strict=False))
        for key, token in zip(versioned, replies[len(keys) :], strict=True):
            assert isinstance(token, bytes)
            contents[key] = contents[key]._replace(cas=int(token.split()[0]))
        return contents

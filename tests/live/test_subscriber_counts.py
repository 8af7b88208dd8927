"""With `pubsub_counts = "node"`, the counts of all nodes add up."""

from __future__ import annotations

import redis

from kvctl.testing import cluster


def test_each_node_counts_its_own_subscribers() -> None:
    with cluster(nodes=2, settings={"pubsub_counts": "node"}) as running:
        first, second = (redis.from_url(running.node(name).redis_url) for name in ("n1", "n2"))
        with first, second, first.pubsub() as subscriber:
            subscriber.subscribe("a", "b")
            subscriber.psubscribe("c*")
            assert all(subscriber.get_message(timeout=60) for _ in range(3))

            assert [node.pubsub_numsub("a")[0][1] for node in (first, second)] == [1, 0]
            stats = first.info("stats")
            assert (stats["pubsub_channels"], stats["pubsub_patterns"]) == (2, 1)

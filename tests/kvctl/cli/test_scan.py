"""`kvctl scan` beside a slow node."""

from kvctl.testing import cluster


def test_a_thorough_scan_lists_a_write_that_only_a_slow_node_has(kvctl):
    with cluster() as running:
        running.delay("n3", 2.0)
        client = running.client(timeout=30)
        # The delay begins with a silence, in which n3 counts as down until its next heartbeat.
        # That is sent during the first of these puts, and so has arrived after the second.
        for key in ("first", "second"):
            client.put(key, b"x", w=3, via="n3")
        client.put("recent", b"x", w=1, via="n3")
        options = "--connect", running.endpoints, "--timeout", "30s", "-o", "json"
        assert kvctl("scan", "recent", "--thorough", "--count", *options).json["count"] == 1

"""The preset for Redis replaces defaults, and nothing that is given."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

import pytest
import redis

from kvctl.cli.nodes.up import new_spec
from kvctl.local.spec import REDIS_PORTS, door_address
from kvnode.shell.flags import BadFlag, command_line, configure
from tests.conftest import Kvctl


def test_up_applies_and_prints_the_preset(kvctl: Kvctl) -> None:
    ran = kvctl.up(1, "-q", "16", "--fronts", "--preset", "redis", "--no-allow-flush", "--json")
    assert "max_pair_bytes = 1000000, allow_flush = false (overridden)" in ran.errors
    with redis.from_url(f"redis://{door_address(ran.json['connect'], REDIS_PORTS)}") as client:
        assert client.set("embedding", b"x" * 50_000)
        assert client.info("cluster") == {"cluster_enabled": 0}
        with pytest.raises(redis.ResponseError, match="--allow-flush"):
            client.flushall()
    assert kvctl("up", "--preset", "redis", "--max-pair", "1MB").code == 0
    assert "kvctl down, then" in kvctl("up", "--preset", "none").errors
    assert kvctl("up", "--preset", "reddis").code == 2


def test_the_preset_has_three_nodes() -> None:
    assert len(new_spec("local", defaultdict(lambda: None, preset="redis")).nodes) == 3


def test_the_file_overrides_a_preset_of_the_environment(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('name = "n1"\nlisten = "127.0.0.1:0"\nmax_pair_bytes = 10_000')
    typed = command_line().parse_args(["run", "--config", str(file)])
    settings = configure(typed, {"KVNODE_PRESET": "redis"}).settings
    assert (settings.max_pair_bytes, settings.allow_flush) == (10_000, True)
    with pytest.raises(BadFlag, match="preset must be none or redis"):
        configure(typed, {"KVNODE_PRESET": "Redis"})

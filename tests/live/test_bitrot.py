"""Random damage to the table files of three real nodes under load. `make test-bitrot` runs 100 rounds."""

import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict

import pytest

from kvctl import Client, KvError
from kvctl.backup.chain import open_chain
from tests.conftest import eventually
from tests.harness.shell.rot import damage

ROUNDS = int(os.environ.get("BITROT_ROUNDS", "3"))
SEED = int(os.environ.get("BITROT_SEED", "1"))
NODES = ("n1", "n2", "n3")
BESIDE = ("kill", "join", "backup", "", "kill", "backup", "", "")
SETTINGS = "memtable_bytes = 40000\ncache_bytes = 20000\ngrace_ms = 120000\n"
"""Nearly every read goes to the table, and deleted strong keys are reaped within the run."""


def keys_of(prefix, count):
    """A tenth share a hash tag, and so their leaves."""
    return [b"%s:%s%04d" % (prefix, b"{t}" if n % 10 == 0 else b"", n) for n in range(count)]


def value_for(rng):
    return rng.randbytes(3_000 if rng.random() < 0.02 else 100)


class Load(threading.Thread):
    """The only writer of the keys of one mode. It knows what each read may show."""

    def __init__(self, address, mode, seed):
        super().__init__(daemon=True)
        self.client, self.mode, self.rng = Client(address, timeout=5), mode, random.Random(seed)
        self.prefix = b"resting:" + mode.encode()
        self.resting = {key: value_for(self.rng) for key in keys_of(self.prefix, 500)}
        self.changing = keys_of(b"changing:" + mode.encode(), 400)
        values = self.resting | {key: value_for(self.rng) for key in self.changing}
        outcomes = self.client.put_many(values, mode=mode, timeout=30, return_errors=True)
        assert not [each for each in outcomes.values() if isinstance(each, KvError)]
        self.latest = {key: {value} for key, value in values.items()}
        """Key -> its last acknowledged value, and those of later writes with an unknown outcome."""
        self.unknown = defaultdict(set)
        """In mode quorum, an earlier write with an unknown outcome may still come, as a sibling."""
        self.lock, self.over, self.wrong, self.done = (
            threading.Lock(),
            threading.Event(),
            [],
            Counter(),
        )

    def run(self):
        while not self.over.wait(0.05):
            with self.lock:
                try:
                    self.rng.choices([self.write, self.read, self.scan], [30, 69, 1])[0]()
                    self.done["answered"] += 1
                except KvError:
                    self.done["failed"] += 1

    def write(self):
        key = self.rng.choice(self.changing)
        value = value_for(self.rng) if self.rng.random() < 0.7 else None
        try:
            if value is None:
                self.client.delete(key, mode=self.mode)
            else:
                self.client.put(key, value, mode=self.mode)
        except KvError:
            self.latest[key].add(value)
            if self.mode == "quorum" and value:
                self.unknown[key].add(value)
            raise
        self.latest[key] = {value}

    def read(self):
        key = self.rng.choice(list(self.latest))
        self.judge(key, self.client.fetch(key, mode=self.mode, via=self.rng.choice(NODES)))

    def judge(self, key, item):
        values = {each.value for each in item.siblings} - (self.unknown[key] - self.latest[key])
        if not (values or {None}) <= self.latest[key]:
            self.wrong.append(f"{key}: {item!r:.200}")

    def scan(self):
        found = {item.key: item.value for item in self.client.scan(self.prefix)}
        if found != self.resting:
            self.wrong.append(f"a scan differs in {found.keys() ^ self.resting.keys()}")

    def read_all(self):
        every = "all" if self.mode == "quorum" else None
        for key, item in self.client.get_many(
            self.latest, mode=self.mode, r=every, timeout=30, return_errors=True
        ).items():
            assert not isinstance(item, KvError), f"{key} still fails: {item}"
            self.judge(key, item)


class Campaign:
    def __init__(self, kvctl, folder):
        self.kvctl, self.folder, self.rng = kvctl, folder, random.Random(SEED)
        (folder / "node.toml").write_text(SETTINGS)
        kvctl.up(3, "-q", "16", "--config", str(folder / "node.toml"))
        address = ",".join(node["address"] for node in kvctl("status", "-o", "json").json["nodes"])
        self.client = Client(address, timeout=10)
        self.loads = [Load(address, mode, SEED) for mode in ("strong", "quorum")]
        self.seen = Counter()

    def run(self, line):
        ran = self.kvctl(*line.split())
        assert ran.code == 0, f"{line}: {ran.errors}\n{self.kvctl('check').text}"

    def home(self, node):
        return self.kvctl.home / "clusters" / "local" / node

    def logged(self, text):
        return Counter({node: (self.home(node) / "log").read_text().count(text) for node in NODES})

    def reshape(self):
        self.run("cluster plan")
        self.run("cluster commit --yes")

    def back_up(self, victims):
        path = self.folder / "backup"
        ran = self.kvctl("backup", "create", str(path), "--yes")
        if ran.code:
            assert len(victims) > 1 and "kvctl check" in ran.errors, ran.errors
            self.seen["refused backups"] += 1
            return
        with open_chain(str(path)) as chain:
            entries = [entry for block in chain.blocks() for entry in block]
        found = {entry.key: (entry.register or entry.siblings[0]).value for entry in entries}
        assert all(load.resting.items() <= found.items() for load in self.loads)

    def at_rest(self):
        reports = self.client.admin.status().reports
        return not self.client.admin.status().ring.moves and all(
            report
            and not (report.recovering or report.voteless or report.holes)
            and not (report.damage.keys or report.damage.rebuilding or report.damage.scrub_ordered)
            for report in reports
        )

    def await_repair(self, victims, refills_before):
        """The scrub only finds the damage sooner than the daily pass would."""
        self.kvctl("repair", "scrub", *victims, "--timeout", "1s")
        deadline = time.monotonic() + 120
        while not self.at_rest() and time.monotonic() < deadline:
            time.sleep(1)
        if self.at_rest():
            return
        check = self.kvctl("check").text
        stuck = [set(r.damage.stuck) for r in self.client.admin.status().reports if r.id in victims]
        both_refill = len(self.logged("rows_missing") - refills_before) == 2
        assert both_refill or (len(stuck) == 2 and stuck[0] & stuck[1]), check
        assert "kvctl repair waive" in check
        self.seen["waived by the test"] += 1
        self.run("repair waive --yes")
        assert eventually(self.at_rest, 120), self.kvctl("check").text

    def round(self, number):
        rng, beside = self.rng, BESIDE[number % len(BESIDE)]
        victims = rng.sample(NODES, rng.choice([1, 1, 2]))
        refills = self.logged("rows_missing")
        hits = {
            node: [damage(self.home(node) / "data/table.db", rng) for _ in range(rng.randint(1, 4))]
            for node in victims
        }
        print(f"seed {SEED}, round {number} {beside}: {hits}", flush=True)
        if beside == "kill":
            if rng.random() < 0.5:
                self.kvctl("repair", "scrub", victims[0], "--timeout", f"{rng.randrange(1, 900)}ms")
            self.run(f"fault kill {victims[0]} --yes")
            self.run(f"fault restart {victims[0]} --yes")
        elif beside == "join":
            self.run(f"node add j{number}")
            self.run(f"cluster join j{number}")
            self.reshape()
        elif beside == "backup":
            self.back_up(victims)
        self.await_repair(victims, refills)
        if beside == "join":
            self.run(f"cluster leave j{number} --yes")
            self.reshape()
            assert eventually(lambda: len(self.client.admin.status().reports) == 3, 120)
            self.await_repair(victims, refills)
        for load in self.loads:
            with load.lock:
                load.read_all()
            assert load.is_alive() and not load.wrong, load.wrong
        self.seen[f"rounds with {len(victims)} damaged nodes"] += 1


@pytest.mark.timeout(300 * ROUNDS)
def test_random_damage_heals_and_no_answer_is_wrong(kvctl, tmp_path):
    campaign = Campaign(kvctl, tmp_path)
    campaign.run("repair scrub")
    try:
        for load in campaign.loads:
            load.start()
        for number in range(ROUNDS):
            campaign.round(number)
    finally:
        for load in campaign.loads:
            load.over.set()
            load.join()
            load.client.close()
        campaign.client.close()
    campaign.run("wait converged --timeout 55s")
    assert campaign.seen["waived by the test"] or not campaign.logged("_waived").total()
    for text in ("table_rebuilt", "rows_missing", "keys_repaired"):
        campaign.seen[text] = campaign.logged(text).total()
    print(dict(sum((load.done for load in campaign.loads), campaign.seen)))


def test_the_demo_damages_three_nodes_and_reads_every_key_back(kvctl):
    command = [sys.executable, "-m", "kvctl", "demo", "bitrot"]
    ran = subprocess.run(command, env=kvctl.env, capture_output=True, text=True, check=False)
    assert ran.returncode == 0 and "every key reads back" in ran.stdout, ran.stdout + ran.stderr

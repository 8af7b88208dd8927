"""A workload and its verdict: `python -m tests.hosts.load MODE NODES [routed]`.

It reads, writes and deletes until its standard input ends. Then it waits for the cluster to converge,
reads what each owner holds, and prints the checker's verdict as its last line, in JSON.
"""

from __future__ import annotations

import json
import select
import sys
from collections import Counter
from random import Random

from kvctl import Client
from kvctl.scenarios.ending import look, quiet
from kvctl.scenarios.live import LiveGround
from kvnode.sim.cases.case import AN_OWNER, ANY_NODE, Case, Load, plan
from kvnode.sim.judge.check import Violation
from kvnode.sim.workloads.native import Clients, Ending, conclude, read_registers

LONGEST_MS, CONVERGES_S = 300_000, 90.0


def main(mode: str, nodes: int, via: str) -> None:
    load = Load(mode=mode, clients=6, keys=12, rate=15, timeout_ms=1_000, via=via, scans=0)
    ops = plan(Random(1), load, LONGEST_MS)
    case = Case(
        name=mode, seed=1, nodes=nodes, n=3, load=load, lasts_ms=LONGEST_MS, ops=ops, faults=()
    )
    with Client() as client:
        client.admin.dated([f"n{i + 1}" for i in range(nodes)])
        ground = LiveGround(client, case, f"{mode}:")
        clients = Clients(ground, case)
        print("running", flush=True)
        ground.run_until(lambda: bool(select.select([0], [], [], 0)[0]), LONGEST_MS / 1000)
        clients.stop()
        assert ground.run_until(lambda: clients.done, CONVERGES_S)
        why = quiet(ground, CONVERGES_S)
        # Members may have come, gone or moved.
        ground.addresses.update({m.id: m.address for m in client.admin.ring().members})
        broken = [Violation("heals", b"", why)] if why else []
        if mode == "strong":
            read_registers(ground, case, broken)
            ending = Ending({}, {}, broken)
        else:
            ending = look(ground, {op.key for op in ops}, broken)
        judged = conclude(case, ground.clients.calls, ending, clients.outcomes, Counter()).judgement
    verdict = {
        "passed": judged.passed,
        "operations": judged.operations,
        "acknowledged": judged.acknowledged,
        "linearizable": judged.linearizable,
        "violations": [*map(str, judged.violations[:5]), *judged.unjudged[:5]],
    }
    print(json.dumps(verdict))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), AN_OWNER if sys.argv[3:] == ["routed"] else ANY_NODE)

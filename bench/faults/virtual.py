"""The longest wait of each kind of client beside a faulty node, and the mean wait across racks.

It runs on a virtual clock, so the figures repeat exactly. It fails if a request does, or waits over 80 ms.
"""

from __future__ import annotations

import argparse
import sys
from functools import partial
from itertools import permutations
from statistics import mean

from bench.faults import simulated, workloads
from bench.faults.simulated import TIMEOUT_MS, Client, PortClient, python_client, send
from bench.faults.workloads import AT_PORTS, FAULTS, MODES, Waits, redis
from bench.page import publish, table
from kvctl.client import requests
from kvctl.client.session import Session
from kvnode.sim.world.clients import Ask
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World

RATE, WARM_MS, FAULT_MS, AFTER_MS = 40, 2_000, 5_000, 2_000
LONGEST_MS = 80
RACKS_APART_MS = 40
VICTIM = "n2"
HOT = "three counters, each incremented at all healthy nodes at once"
LOCKED = "keys that the faulty node's own transactions lock"
QUEUE = "workers of one queue, at all healthy nodes"
QUEUE_AT_VICTIM = "the same, if the faulty node commits for them"
METHOD = f"""\
Real nodes, ports and client sessions run on a virtual clock: a hop takes 0.1 ms, a sync 0.5 ms, and
computing no time. A cell is the longest wait in ms of a client that sends {RATE} requests a second to a
healthy node, while another node has a fault of {FAULT_MS // 1000} s and recovers.
In the column "restarted", that node stops cleanly, and starts again after half a second.
Redis, memcached and DynamoDB clients do not retry. The Python client does, and may also ask the faulty node."""


def strike(world: World, fault: str, for_ms: int, victim: str = VICTIM) -> None:
    """Let the victim have a fault for this long, and mend it."""
    node = world.node(victim)
    if fault == "killed":
        node.crash()
    elif fault == "paused":
        node.pause()
    elif fault == "restarted":
        node.terminate(lambda: world.timeline.after(tenths(500), node.restart))
    elif fault.startswith("disk"):
        node.disk.commit = tenths(workloads.DISK_MS), tenths(workloads.DISK_MS)
    else:
        weather = Weather(loss=30) if fault == "lossy" else Weather(tenths(workloads.NETWORK_MS))
        world.network.weather = {(node.name, to): weather for to in world.network._ports}
    world.run(for_ms)
    world.network.weather = {}
    node.disk.commit = simulated.SYNC, simulated.SYNC
    if fault == "killed":
        node.restart()
    elif fault == "paused":
        node.resume()


def ordinary_clients(world: World) -> dict[str, Client]:
    """One client of each kind."""
    clients = {f"Python, {mode}": python_client(world, simulated.in_mode(mode)) for mode in MODES}
    clients["Python, scan"] = python_client(world, simulated.scans)
    return clients | {name: PortClient(world, "n1", each) for name, each in AT_PORTS.items()}


def exposed_clients(world: World) -> dict[str, Client]:
    """The clients that do depend on one node, and the victim's own."""
    healthy = [name for name in world.names if name != VICTIM]
    counters = [PortClient(world, n, lambda n, _: redis(f"INCR|hot:{n % 3}")) for n in healthy]
    own = PortClient(world, VICTIM, workloads.transaction)
    reader = PortClient(world, "n1", lambda n, _: redis(f"GET|a:{(n - 1) % workloads.KEYS}"))

    def everywhere(number: int, done: simulated.Done) -> None:
        for counter in counters:
            counter(number, done)

    last = WARM_MS * RATE // 1000
    world.timeline.after(tenths(WARM_MS - 4), own, last, str)  # the fault strikes amid it
    return {HOT: everywhere, LOCKED: reader}


def queue_workers(world: World, victim: str) -> dict[str, Client]:
    """Clients at all other nodes, which add and take jobs at the same moments."""
    workers = [PortClient(world, name, workloads.queue) for name in world.names if name != victim]

    def everywhere(number: int, done: simulated.Done) -> None:
        for worker in workers:
            worker(number, done)

    return {QUEUE if victim == VICTIM else QUEUE_AT_VICTIM: everywhere}


def beside_fault(
    seed: int,
    nodes: int,
    fault: str,
    *,
    for_ms: int = FAULT_MS,
    after_ms: int = AFTER_MS,
    exposed: bool = False,
    queue_beside: str = "",
) -> dict[str, Waits]:
    """The waits of each client in one run. queue_beside: the victim of a run with queue workers."""
    world = World(seed, nodes=nodes, q=64)
    simulated.prepare(world)
    if queue_beside:
        clients = queue_workers(world, queue_beside)
    else:
        clients = exposed_clients(world) if exposed else ordinary_clients(world)
    lasts_ms = for_ms + after_ms
    waits = {name: send(world, each, RATE, WARM_MS, lasts_ms) for name, each in clients.items()}
    world.run(WARM_MS)
    strike(world, fault, for_ms, queue_beside or VICTIM)
    world.run(after_ms)
    world.run_until(lambda: all(len(w.ms) >= lasts_ms * RATE // 1000 for w in waits.values()))
    return waits


def _get(r: requests.Count, session: Session, number: int) -> Ask:
    return requests.get(session, TIMEOUT_MS, f"{r}:{number - 20}", r)


def _put(w: requests.Count, session: Session, number: int) -> Ask:
    return requests.put(session, TIMEOUT_MS, f"{w}:{number}", b"x", w)


def across_racks(seed: int, copies: int, for_ms: int = 3_000) -> dict[str, Waits]:
    """The waits of clients in one of three racks, each with two nodes."""
    world = World(seed, nodes=6, n=copies, q=64, racks=3)
    simulated.prepare(world)
    racks: dict[object, str] = {member.id: member.rack for member in world.ring.members}
    here = racks["n1"]
    clients: dict[str, Client] = {}
    for count in (1, "local", None):
        clients[f"get, r={count or 'default'}"] = python_client(world, partial(_get, count), here)
        clients[f"put, w={count or 'default'}"] = python_client(world, partial(_put, count), here)
    clients["Redis GET"] = PortClient(world, "n1", lambda n, _: redis(f"GET|r:{n - 20}"))
    clients["Redis SET"] = PortClient(world, "n1", lambda n, _: redis(f"SET|r:{n}|x"))
    clients["eventual GetItem"] = PortClient(
        world, "n1", lambda n, _: workloads.dynamodb("GetItem", Key={"id": {"S": str(n)}})
    )
    for link in permutations(world.network._ports, 2):
        if racks.get(link[0], here) != racks.get(link[1], here):
            world.network.weather[link] = Weather(tenths(RACKS_APART_MS / 2))
    waits = {name: send(world, each, RATE, for_ms, for_ms) for name, each in clients.items()}
    world.run(2 * for_ms + 500)
    return waits


def main() -> None:
    """Measure, and publish the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--no-racks", action="store_true")
    options = parser.parse_args()
    tables, total = [], Waits()
    for nodes in (3, 5):
        runs = [beside_fault(options.seed, nodes, fault) for fault in FAULTS]
        total = sum((waits for run in runs for waits in run.values()), total)
        for run, fault in zip(runs, FAULTS, strict=True):
            run.update(beside_fault(options.seed, nodes, fault, exposed=True))
            for victim in (VICTIM, "n1"):
                run.update(beside_fault(options.seed, nodes, fault, queue_beside=victim))
            for name in (HOT, QUEUE, QUEUE_AT_VICTIM):
                total.failures += run[name].failures
        rows = [[name, *(str(run[name]) for run in runs)] for name in runs[0]]
        tables.append(table((f"{nodes} nodes", *FAULTS), rows))
    if not options.no_racks:
        sites = [across_racks(options.seed, copies) for copies in (3, 6)]
        total.failures += [why for site in sites for each in site.values() for why in each.failures]
        rows = [[name, *(f"{mean(site[name].ms):.0f}" for site in sites)] for name in sites[0]]
        title = f"mean ms, six nodes in three racks {RACKS_APART_MS} ms apart"
        tables.append(table((title, "n=3", "n=6"), rows))
    publish("faults-virtual", METHOD, *tables)
    if total.failures or max(total.ms) > LONGEST_MS:
        sys.exit(f"the longest wait was {max(total.ms):.0f} ms; failures: {set(total.failures)}")


if __name__ == "__main__":
    main()

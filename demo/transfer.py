"""Transfer: money moves between accounts while nodes die, and every snapshot shows the same total."""

from __future__ import annotations

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random
from threading import Event

from kvctl import Client, KvError

from .stage import Stage
from .viewer import viewer

TITLE = "Transfer: several keys at once, whoever dies"
ACCOUNTS = [f"account:{name}" for name in ("ann", "ben", "cleo", "dan", "eve")]
OPENING = 100
TOTAL = OPENING * len(ACCOUNTS)
TELLERS, KILLS = 3, 2
AWAY_S = 1.5
"""How long each node is dead at least."""
AGAIN_S = 0.02


def tell(stage: Stage) -> None:
    """Half a transfer without a transaction; then tellers and an auditor, while nodes are killed."""
    stage.title(TITLE)
    with stage.client() as client:
        stage.say("A transfer is two writes. Whoever reads between them finds money missing:")
        client.transaction(ACCOUNTS, lambda _: dict.fromkeys(ACCOUNTS, b"%d" % OPENING))
        client.incr(ACCOUNTS[0], -30)
        stage.kvctl("get", *ACCOUNTS)
        stage.claim(
            f"one write after the other: 30 of {TOTAL} are gone", total(client) == TOTAL - 30
        )
        client.incr(ACCOUNTS[1], 30)

        stage.say(
            f"\nNow {TELLERS} tellers move money with kv.transaction(...), and an auditor adds up all "
            "accounts."
        )
        stage.say(
            "Meanwhile nodes are killed that own accounts and coordinate transactions:",
            screen="overview",
        )
        stop = Event()
        with ThreadPoolExecutor(TELLERS + 1) as pool:
            try:
                tellers = [pool.submit(teller, stage.client(), n, stop) for n in range(TELLERS)]
                auditor = pool.submit(audit, stage.client(), stop)
                kill_in_turn(stage, client)
            finally:
                stop.set()
        transfers = sum((one.result() for one in tellers), Counter())
        judge(stage, client, transfers, auditor.result())


def kill_in_turn(stage: Stage, client: Client) -> None:
    """Kill owners of accounts, one after the other."""
    owners = dict.fromkeys(node for account in ACCOUNTS[:2] for node in stage.owners(account))
    for victim in list(owners)[:KILLS]:
        stage.kvctl("fault", "kill", victim, "--yes")
        viewer.sleep(AWAY_S)
        stage.claim(f"money moves while {victim} is dead", money_moves(stage, client))
        stage.kvctl("fault", "restart", victim)
        stage.claim(f"{victim} is back", stage.wait("all nodes up", stage.all_up))


def money_moves(stage: Stage, client: Client) -> bool:
    """Wait for two snapshots of the accounts that differ."""
    snapshots: set[tuple[bytes, ...]] = set()

    def differ() -> bool:
        with suppress(KvError):
            balances = client.transaction(ACCOUNTS, lambda _: None)
            snapshots.add(tuple(balances[account] for account in ACCOUNTS))
        return len(snapshots) > 1

    return stage.wait("a transfer", differ)


def judge(stage: Stage, client: Client, transfers: Counter[str], totals: Counter[int]) -> None:
    """What the auditor saw, and what is there in the end."""
    stage.say(
        f"{transfers['done']} transfers were acknowledged, {transfers['no']} refused, and "
        f"{transfers['maybe']} have an unknown outcome"
    )
    stage.kvctl("get", *ACCOUNTS)
    stage.claim(f"all {totals.total()} snapshots add up to {TOTAL}", set(totals) == {TOTAL})
    stage.claim(f"the accounts hold {TOTAL} in the end", total(client) == TOTAL)


def total(client: Client) -> int:
    """The sum of all accounts at one moment."""
    return sum(map(int, client.transaction(ACCOUNTS, lambda _: None).values()))


def teller(client: Client, seed: int, stop: Event) -> Counter[str]:
    """Move money between random accounts until told to stop. Returns the outcomes."""
    rng, outcomes = Random(seed), Counter()
    with client:
        while not stop.is_set():
            viewer.rest()
            try:
                transfer(client, *rng.sample(ACCOUNTS, 2), rng.randint(1, 20))
                outcomes["done"] += 1
            except KvError as error:
                outcomes[error.applied] += 1
            stop.wait(AGAIN_S)
    return outcomes


def transfer(client: Client, source: str, target: str, wanted: int) -> None:
    """Move an amount, or as much of it as the source has."""

    def move(old: dict[str, bytes]) -> dict[str, bytes]:
        amount = min(wanted, int(old[source]))
        return {
            source: b"%d" % (int(old[source]) - amount),
            target: b"%d" % (int(old[target]) + amount),
        }

    client.transaction([source, target], move)


def audit(client: Client, stop: Event) -> Counter[int]:
    """Add up all accounts until told to stop. Returns how often each total was seen."""
    totals = Counter()
    with client:
        while not stop.wait(AGAIN_S):
            viewer.rest()
            with suppress(KvError):  # a snapshot that fails shows nothing
                totals[total(client)] += 1
    return totals

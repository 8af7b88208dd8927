"""Runs of seeds as a catcher: exit 1 at the first that breaks a promise, 0 if none does.

python -m tests.mutants.seeds short 1..40
python -m tests.mutants.seeds simulate hostile quorum 2min 1..5
python -m tests.mutants.seeds simulate rough transactions 1..50
python -m tests.mutants.seeds simulate hostile cache,arrivals nodes=3 seconds=2 rate=4 1..50

A rare bug is found sooner in small runs with only the clients that it concerns.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from bench.seeds import CONTENDED
from kvctl.scenarios import simulating
from kvnode.sim.cases.profiles import PROFILES
from kvnode.sim.judge.check import Violation
from kvnode.sim.presets import draw
from tests.harness.sim import short_registers as registers
from tests.harness.sim import short_seeds as workload
from tests.mutants.listing import CLIENTS

SHORT = {"short": None, "short-loud": workload.LOUD}
STRONG = {
    "strong": None,
    "strong-slow": registers.SLOW,
    "strong-split": registers.SPLIT,
    "strong-crowd": registers.CROWD,
    "strong-wiped": registers.WIPED,
}


def runner(words: list[str]) -> Callable[[int], list[Violation]]:
    """What a seed of this kind is, and what it breaks."""
    kind, *how = words
    if kind in SHORT:
        return lambda seed: workload.run(seed, SHORT[kind]).violations
    if kind in STRONG:
        return lambda seed: registers.run_strong(seed, STRONG[kind]).violations
    assert kind == "simulate", words
    profile = next((word for word in how if word in PROFILES), "hostile")
    mode = next((word for word in how if word in ("quorum", "strong")), "eventual")
    clients = next((word for word in how if word.partition(",")[0] in CLIENTS), "native")
    dense = {} if clients in ("native", "redis") else {"seconds": 4, "rate": 32}
    if mode == "strong":
        dense = {"seconds": CONTENDED.seconds, "rate": CONTENDED.rate}
    for name, _, number in (word.partition("=") for word in how if "=" in word):
        dense[name] = int(number)
    minutes = next((int(word.removesuffix("min")) for word in how if word.endswith("min")), 1)

    def simulate(seed: int) -> list[Violation]:
        case = draw(seed, profile, minutes=minutes, mode=mode, clients=clients, **dense)
        judged = simulating.run(case).judgement
        return [
            *judged.violations,
            *(Violation("unjudged", key, "nobody could read it") for key in judged.unjudged),
        ]

    return simulate


def main(words: list[str]) -> int:
    """The exit code."""
    *kind, span = words
    first, _, last = span.partition("..")
    run = runner(kind)
    for seed in range(int(first), int(last or first) + 1):
        name = f"{' '.join(kind)} {seed}"
        try:
            violations = run(seed)
        except Exception as error:  # noqa: BLE001 - `fate_of` decides whether this is a catch
            print(f"FAILED {name} - {type(error).__name__}: {error}".replace("\n", " "))
            return 1
        if violations:
            print(
                f"FAILED {name} - {violations[0].claim} of {violations[0].key!r}: "
                f"{violations[0].text}"[:400]
            )
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

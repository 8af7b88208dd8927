"""Seeded damage to lab files: `python -m tests.harness.kvctl.labfuzz`, a part of `make fuzz`."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path
from random import Random, SystemRandom

from kvctl import labs
from kvctl.cli.programs.learn import line_problem
from kvctl.client.errors import Invalid
from kvctl.labs.script import Invoke, Until
from tests.harness.kvctl.filefuzz import ENCODINGS, damaged

SEEDS = 5_000
WORDS = (
    "{", "}", "{{", "{}", "{exit}", "{keys}", "{nobody}", " and ", " == ", " < ", "'", "\\\\", "\\n",
    "\\u0000", "--connect x", " -f ", "let ", "kvctl ", "until ", "fill ", "9" * 30, "é", "\\u001b[2J",
)  # fmt: skip


def reworded(rng: Random, text: str) -> str:
    """The text with words of the lab language put into its strings, and lines lost or doubled."""
    lines = text.split("\n")
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(lines))
        inside = re.search(r'"(.+)"', lines[at])
        if inside is None or rng.random() < 0.2:
            lines[at : at + 1] = [lines[at]] * rng.choice((0, 2))
        else:
            cut = rng.randint(*inside.span(1))
            end = min(cut + rng.choice((0, 1, 8)), inside.end(1))
            lines[at] = lines[at][:cut] + rng.choice(WORDS) + lines[at][end:]
    return "\n".join(lines)


def fuzz_lab(seed: int, folder: Path) -> bool:
    """A damaged lab is refused with a sentence, or every line of it can be used. Returns which."""
    rng, path = Random(seed), folder / "lab.toml"
    text = (labs.HERE / f"{rng.choice(labs.COURSE)}.toml").read_text(encoding="utf-8")
    if seed % 4:
        path.write_text(reworded(rng, text), encoding="utf-8")
    else:
        path.write_bytes(damaged(rng, text.encode(rng.choice(ENCODINGS))))
    try:
        lab = labs.load(str(path), line_problem)
    except Invalid as error:
        assert error.message.isprintable(), f"seed {seed}: {error.message!r}"
        assert len(error.message) < 1_000, f"seed {seed}"
        return False
    for step in lab.steps:
        for line in (*step.setup, *step.do, *(choice.when for choice in step.choices)):
            if isinstance(line, Invoke):
                words = [word.filled(lambda _: "1") for word in line.words]
                assert not line_problem(words), f"seed {seed}: {words}"
            elif isinstance(line, Until):
                assert line.unmet(lambda _: "unknown", lambda ref: ref.name), f"seed {seed}"
    return True


if __name__ == "__main__":
    first = SystemRandom().randrange(1 << 32)
    print(f"lab files: seeds {first}..{first + SEEDS}")
    with tempfile.TemporaryDirectory() as name:
        for number in range(first, first + SEEDS):
            fuzz_lab(number, Path(name))

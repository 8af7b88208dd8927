"""The sentences of failures that older releases compare. `tests/ops/test_causes.py` asks their code."""

from pathlib import Path

from kvnode.protocol.legacy.failures import FROZEN, REFUSAL_CODES, cause_of
from kvnode.protocol.requests import Failed
from tests.harness.causes import sample_of


def sent():
    for name in FROZEN:
        failed = Failed.of(sample_of(name))
        yield f"{name}: {failed.error.name}: {failed.message}"
    for name, code in REFUSAL_CODES.items():
        yield f"{name}: between members: {code}"


def test_older_releases_get_the_sentences_that_they_compare():
    """Reword the cause in `causes.py`, and leave the frozen table and its record alone."""
    assert list(sent()) == Path(__file__).with_name("sentences.txt").read_text().splitlines()


def test_each_of_their_sentences_is_given_its_own_cause():
    assert [cause_of(Failed.of(sample_of(name)).message) for name in FROZEN] == list(FROZEN)

"""Runs tests in a copy of the source in which every sentence of a cause, refusal or event is reworded.

    python -m tests.harness.reword tests/core -x

Only stored sentences, fields, the names of settings and the causes of `OF_REDIS` keep their words.
A test that fails in the copy has found code that decides by a sentence,
or quotes one itself. Tests that are about the words carry the mark `wording`, and are left out.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.source import ROOT

REWORDED = """

def _reworded(sentence):
    import codecs, re

    parts = re.split("({.*?}|[a-z]+_[a-z_]+)", sentence)
    parts[::2] = [codecs.encode(words, "rot13") for words in parts[::2]]
    return "".join(parts)


"""
DECLARATIONS = """
for _name, _each in {registry}.items():
    if _name not in {kept}:
        _each.sentence = _reworded(_each.sentence)
"""
OF_REDIS = (
    *("wrong_arity", "script_not_compiled", "string_too_large", "string_above_ceiling"),
    *("collection_too_large", "element_too_large", "transaction_too_large", "no_pages_in_cache"),
    *("reads_too_many_pages", "writes_too_many_pages"),
)
"""Errors of commands. Redis and memcached clients get no cause, so the words are their interface."""
APPENDED = {
    "causes.py": "from kvnode.protocol.failures import CAUSES"
    + DECLARATIONS.format(registry="CAUSES", kept=OF_REDIS),
    "events.py": DECLARATIONS.format(registry="EVENTS", kept=()),
    "refusals.py": "SENTENCES.update({code: _reworded(text) for code, text in SENTENCES.items()})\n",
}


def run_reworded(arguments, folder):
    """Run Python with these arguments in a reworded copy below `folder`. Returns its exit code."""
    copy = folder / "source"
    left_out = shutil.ignore_patterns(".venv", ".git", ".*_cache", "*.egg-info", "build")
    shutil.copytree(ROOT, copy, ignore=left_out)
    for name, code in APPENDED.items():
        with open(copy / "kvnode" / "protocol" / name, "a") as file:
            file.write(REWORDED + code)
    variables = os.environ | {"PYTHONPATH": str(copy), "KV_REWORD": "1"}
    return subprocess.run(
        [sys.executable, *arguments], cwd=copy, env=variables, check=False
    ).returncode


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="reworded-") as temporary:
        sys.exit(run_reworded(["-m", "pytest", *sys.argv[1:]], Path(temporary)))

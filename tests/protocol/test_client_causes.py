"""An error that the Python client makes has a cause, unless the call itself is mistaken."""

import ast

import pytest

from kvctl import Conflict, Invalid, union
from kvctl.client import errors
from kvctl.testing import cluster
from tests.harness.source import ROOT

MISTAKEN_CALLS = {
    "admin/conversion.py": "check_keep",
    "endpoints.py": "home in_use of_local parse read_config resolve",
    "lease.py": "check lock_ttl_s",
    "locks.py": "acquire release",
    "locks_async.py": "acquire release",
    "merge.py": "union_by",
    "pool.py": "_connect",
    "pool_async.py": "check open",
    "pump.py": "connected",
    "requests.py": "__init__ _condition a_value count_of database_of key_bytes mode_of "
    "pairs_of pin rack_of seconds_of several ttl_ms_of write",
    "typed/codec.py": "__init__ encode",
}
"""The functions whose errors have no cause. None of them judges stored data or a node's state."""
CLASSES = {
    name
    for name, kind in vars(errors).items()
    if isinstance(kind, type) and issubclass(kind, errors.KvError)
} | {"NoHome", "BadAddress"}


def lacks_cause(node):
    is_error = isinstance(node, ast.Call) and getattr(node.func, "id", "") in CLASSES
    return is_error and all(keyword.arg != "cause" for keyword in node.keywords)


def without_cause():
    found = {}
    client = ROOT / "kvctl" / "client"
    for file in client.rglob("*.py"):
        for node in ast.walk(ast.parse(file.read_text())):
            is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            if is_function and any(map(lacks_cause, ast.walk(node))):
                found.setdefault(file.relative_to(client).as_posix(), set()).add(node.name)
    return found


def test_only_errors_of_mistaken_calls_have_no_cause():
    assert without_cause() == {file: set(names.split()) for file, names in MISTAKEN_CALLS.items()}


def test_errors_about_stored_data_name_their_cause():
    with cluster(1) as running, running.client(timeout=30) as kv:
        kv.put("cart", b"milk")
        kv.put("cart", b"eggs", siblings=True)
        kv.put("word", b"milk")
        kv.put("name", b"ann", mode="strong")
        for kind, cause, call in (
            (Conflict, "has_siblings", lambda: kv.convert("cart")),
            (Conflict, "no_strong_value", lambda: kv.convert("word", keep="strong")),
            (Invalid, "unmergeable_sibling", lambda: kv.get_merged("cart", merge=union)),
            (Invalid, "not_a_number", lambda: kv.incr("name")),
            (Invalid, "wrong_type", lambda: list(kv.elements("name"))),
        ):
            with pytest.raises(kind) as raised:
                call()
            assert raised.value.cause == cause


@pytest.mark.parametrize(
    ("text", "cause"), [("WRONGTYPE not a list", "wrong_type"), ("ERR no", "command_failed")]
)
def test_the_error_of_a_command_has_a_cause(text, cause):
    assert errors.error_of_command({"text": text}).cause == cause

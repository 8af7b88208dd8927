"""`kvctl import` takes people's own tables by the columns that they name, and guesses no header."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from kvctl import Client
from kvctl.client.errors import Invalid
from tests.harness.kvctl.filefuzz import pairs_in

ROWS = [{"SKU": "007", "name": "Tee, grün", "price": "2.50"}]
TABLES = {
    "csv": 'SKU,name,price\r\n007,"Tee, grün",2.50\r\n',
    "title": "Prices\n\nSKU;name;price\n007;Tee, grün;2.50\n",
    "pandas": "\tSKU\tname\tprice\n0\t007\tTee, grün\t2.50\n",
    "array": json.dumps(ROWS, indent=1),
    "line": json.dumps(ROWS[0]),
}
AMBIGUOUS = {
    "header": ("sku,price\nA1,1.20\n", ["1.20"]),
    "third column": ("key,value,note\nA1,1.20,new\n", ["1.20"]),
    "late field": ('{"key":"A1","value":"1"}\n{"key":"A2","value":"2","note":""}\n', ["1", "2"]),
    "rows": ('[{"sku":"A1","price":1.20}]', ["1.20"]),
    "wrapped": ('{"data":[{"key":"A1","value":"1.20"}],"total":1}', ["1.20"]),
    "consul": ('[{"key":"A1","flags":0,"value":"MS4yMA=="}]', ["1.20"]),
    "consul api": ('[{"Key":"A1","Flags":0,"Value":"MS4yMA==","ModifyIndex":4}]', ["1.20"]),
    "etcd": (
        '{"header":{"cluster_id":1,"revision":2},'
        '"kvs":[{"key":"QTE=","mod_revision":2,"value":"MS4yMA=="}],"count":1}',
        ["1.20"],
    ),
}


@pytest.fixture(scope="module")
def kv(three):
    with Client(three("status", "-o", "json").json["nodes"][0]["address"], timeout=20) as client:
        yield client


@pytest.mark.parametrize("form", TABLES)
def test_the_value_is_a_named_column_or_the_whole_row(form) -> None:
    data = TABLES[form].encode()

    assert pairs_in(data, key="sku", value="Price") == [("007", "2.50")]
    ((key, row),) = pairs_in(data, key="sku")
    assert (key, [json.loads(row)]) == ("007", ROWS)
    with pytest.raises(Invalid, match="`SKU`, `name`, `price`"):
        pairs_in(data, key="sku", value="cost")


def test_a_table_without_a_header_is_read_by_its_given_columns() -> None:
    for text in ("a,2.5\nb,3\n", "a\t2.5\t\nb\t3\n", "key;value\na;2.5\nb;3\n"):
        assert pairs_in(text.encode(), columns=("key", "value")) == [("a", "2.5"), ("b", "3")]
    assert pairs_in(b"1,a\n", columns=("n", "id"), key="id") == [("a", '{"n":"1","id":"a"}')]
    with pytest.raises(Invalid, match="both commas and semicolons"):
        pairs_in(b"a;2,5\n", columns=("key", "value"))


def test_no_cell_is_lost_or_moved() -> None:
    short, long = pairs_in(b"sku,name,price\nA1,2.50\nA2,tea,2,50\n", key="sku", value="name")
    assert "only 2 cells" in short and "no column" in long
    with pytest.raises(Invalid, match="twice"):
        pairs_in(b"sku,price,price\nA1,1,2\n", key="sku")


@pytest.mark.parametrize(
    "data",
    [
        b'{"key":"a","value":"AP8=","encoding":"base64","note":"x"}',
        b"key,value,Expires At,note\na,1,2099-01-01T00:00:00Z,x\n",
    ],
)
def test_no_command_is_suggested_that_would_drop_an_encoding_or_expiry(data) -> None:
    with pytest.raises(Invalid) as refused:
        pairs_in(data)
    assert "delete `note`" in refused.value.hint and "--key key" not in refused.value.hint


def test_our_own_records_with_flags_are_not_taken_for_those_of_consul() -> None:
    assert pairs_in(b'{"flags":42,"key":"a","value":"milk"}') == [("a", "milk")]


@pytest.mark.parametrize("case", AMBIGUOUS)
def test_an_ambiguous_file_is_refused_with_a_command_that_imports_it(three, kv, tmp_path, case):
    text, values = AMBIGUOUS[case]
    (file := tmp_path / "my file").write_text(text)

    ran = three("import", str(file), "--prefix", f"{case}:", "--json")

    assert ran.code == 9 and not list(kv.scan(f"{case}:"))
    command = re.search(r"(jq|kvctl import) [^\n]*?(?= \(without|\n|$)", ran.error["hint"])[0]
    if command.startswith("jq") and not shutil.which("jq"):
        pytest.skip("needs jq")
    path = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    subprocess.run(["bash", "-c", command], env=three.env | {"PATH": path}, check=True)
    stored = [(item.key.decode(), item.value.decode()) for item in kv.scan(f"{case}:")]
    assert stored == [(f"{case}:A{n}", value) for n, value in enumerate(values, 1)]


def test_keys_get_a_prefix_a_ttl_and_a_mode_also_in_a_second_run(three, kv) -> None:
    table = b"key,value,expires_at\na,1,\nb,2,2099-01-01T00:00:00Z\n"
    for _ in range(2):
        ran = three("import", "-", "--prefix", "p:", "--ttl", "1h", "--mode", "strong", stdin=table)
        assert (ran.code, ran.json["imported"]) == (0, 2)

    assert 3_000 < kv.ttl("p:a") <= 3_601 < kv.ttl("p:b") and kv.get("p:a").register


def test_options_that_cannot_be_obeyed_are_refused(three) -> None:
    assert three("import", "-", "--value", "price").code == 2
    assert three("import", "-", "--table", "orders", "--ttl", "1h").code == 2
    assert three("import", "-", "--prefix", "p", stdin=b"REDIS0011\xff").code == 2

"""The conformance suite is only ever aimed at loopback. No test here starts it, or has a socket."""

from __future__ import annotations

import socket
import subprocess

import pytest

from tests.suites import dynamodb_conformance
from tools.live.aws import client_environment


@pytest.mark.parametrize(
    "endpoint",
    ["", "https://db.invalid", "http://127.0.0.1.invalid:1", "http://127.0.0.1:1@db.invalid"],
)
def test_any_other_endpoint_is_refused_before_anything_starts(
    endpoint, monkeypatch, capsys, tmp_path
):
    for module, name in (
        (subprocess, "Popen"),
        (socket, "socket"),
        (dynamodb_conformance, "three_nodes"),
    ):
        monkeypatch.setattr(module, name, lambda *_, **__: pytest.fail("something was started"))
    monkeypatch.setenv("DYNAMODB_ENDPOINT", endpoint)
    with pytest.raises(SystemExit):
        dynamodb_conformance.main([str(tmp_path)])
    assert "is not http://127.0.0.1:PORT" in capsys.readouterr().err
    with pytest.raises(ValueError, match="is not http"):
        dynamodb_conformance.run_suite(tmp_path, endpoint, [])


def test_clients_get_no_credentials_and_no_proxy_of_the_user(monkeypatch):
    for name in ("AWS_PROFILE", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL_DYNAMODB", "http_proxy"):
        monkeypatch.setenv(name, "of the user")
    environment = client_environment("http://127.0.0.1:1")
    leaked = [name for name, value in environment.items() if value == "of the user"]
    assert (leaked, environment["AWS_EC2_METADATA_DISABLED"]) == ([], "true")

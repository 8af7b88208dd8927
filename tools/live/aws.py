"""The environment in which tests and benchmarks run clients of AWS.

Promises: it names a loopback endpoint and dummy credentials, and has no profile, proxy or metadata service.
"""

from __future__ import annotations

import os
import re


def loopback_problem(endpoint: str) -> str:
    """Why this URL may lead away from this machine; empty if it cannot. No name is resolved."""
    if re.fullmatch(r"https?://(127\.0\.0\.1|\[::1\]):[0-9]{1,5}/?", endpoint):
        return ""
    return f"{endpoint!r} is not http://127.0.0.1:PORT or http://[::1]:PORT"


def client_environment(endpoint: str) -> dict[str, str]:
    """This process' environment, for a client that may reach only this endpoint. Raises `ValueError`."""
    if problem := loopback_problem(endpoint):
        raise ValueError(problem)
    kept = {k: v for k, v in os.environ.items() if not re.search("(?i)^aws_|_proxy$", k)}
    return kept | {
        "DYNAMODB_ENDPOINT": endpoint,
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": "dummy",
        "AWS_SECRET_ACCESS_KEY": "dummy",
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }

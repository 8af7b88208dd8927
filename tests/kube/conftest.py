"""The hosts of a test, and the image that all tests share."""

from __future__ import annotations

import pytest

from tests.hosts.conftest import reason_to_skip
from tests.hosts.conftest import site as site
from tests.kube.containers import Image


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Image:
    if reason_to_skip():
        pytest.skip(reason_to_skip())
    return Image(tmp_path_factory.mktemp("image"))

"""Every example on a user's page works as it stands there: `make test-docs`."""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.conftest import Kvctl
from tests.manual.pages import TUTORIAL, examples, user_pages
from tests.manual.reader import Reader

PAGES = [page for page in user_pages() if page != TUTORIAL and any(examples(page))]
PAGES.sort(key=lambda page: -len(list(examples(page))))  # so that two workers end together


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("page", PAGES)
def test_the_examples_work(page: str, kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each command ends with 0 unless its comment names another code, and prints what that says."""
    with closing(Reader(page, kvctl, monkeypatch)) as reader:
        for example in reader.examples:
            reader.follow(example)

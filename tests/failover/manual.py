"""The configurations of docs/failover.md, for the ports of a test's cluster."""

from __future__ import annotations

import re
from collections.abc import Sequence

from tests.manual.pages import FENCE, read


def block_of(heading: str, sentinels: Sequence[tuple[str, int]]) -> tuple[str, str]:
    """The language and the text of the first block under a heading."""
    language, text = FENCE.findall(read("docs/failover.md").partition(f"### {heading}\n")[2])[0]
    return language, re.sub(r"\b1100([123])\b", lambda n: str(sentinels[int(n[1]) - 1][1]), text)

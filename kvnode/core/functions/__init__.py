"""Functions: what a command makes of the value of a key. The protocols of `kvnode/fronts` declare them.

The node that proposes a change applies a function to what the register holds, and has the content that
comes back decided by consensus.

    content.py     `Content`, `Outcome` and `Reply`, and the frame around every function. Read this first
    registry.py    what a protocol declares, and the table that a node is handed
    builtin.py     GET, DEL, and the reads and writes of transactions
    together.py    several commands on one key as one
    replies.py     the replies of a transaction, and when it fails as a whole
    evaluation.py  scripts: jobs for the Lua process, and the write of what one has made
    unpacked.py    collections that stay unpacked between commands
    flows.py       how many elements a write adds to a list or stream, and removes
    paged/         collections that are larger than a pair
    integers.py    numbers in arguments
    packing.py     replies on the wire between nodes
    stored.py      content as nodes keep it
"""

from __future__ import annotations

from kvnode.core.functions.content import (
    GONE,
    HASH,
    STRING,
    TOO_LARGE,
    Content,
    Function,
    Outcome,
    Pairs,
    Problem,
    Reply,
    Simple,
    size_problem,
)
from kvnode.core.functions.together import pack_step

__all__ = [
    "GONE",
    "HASH",
    "STRING",
    "TOO_LARGE",
    "Content",
    "Function",
    "Outcome",
    "Pairs",
    "Problem",
    "Reply",
    "Simple",
    "pack_step",
    "size_problem",
]

"""Limits of large collections and streams (docs/internals/collections.md).

Promises: what one command reads, writes and keeps in memory is bounded. Never: limits a collection.
"""

from __future__ import annotations

PAGE_BYTES_MIN, PAGE_BYTES_MAX = 32, 64_000
"""The range of the setting `page_bytes`."""

PAGE_CHILD_BYTES, PAGE_CHILDREN_MIN = 50, 4
"""What a child is taken to need in its parent's page, and how many fit into any page."""

PAGE_FILL = 0.9
"""How full a bulk write leaves the pages of a hash, set or sorted set, so that the next insert splits none."""

PAGE_OVERHEAD_BYTES = 64
"""What a page needs beside its only element. So much less than `PAIR_BYTES_CEILING` is the largest one."""

DRAFT_ENTRIES_MAX = 1_024
"""Entries of a changed leaf in memory. With more it is split at once, because each change copies it."""

ELEMENTS_AT_ONCE_MAX = 500_000
"""Elements of a paged collection that one command may return or copy. More are refused.
No plain value has more."""

SCAN_ELEMENTS_MIN = 100
"""The least COUNT of HSCAN, SSCAN and ZSCAN: each call costs a strong read, and decodes a page."""

PAGES_READ_BYTES_MAX, PAGES_WRITTEN_BYTES_MAX = 32 * 1024 * 1024, 32 * 1024 * 1024
"""Pages that one command, transaction or script may read, and write. More are refused."""

PAGES_AHEAD_MAX = 256
"""Neighbours that are fetched together with a missing page."""

PAGE_MS = 10
"""What each written page, and each undeclared key of a script, adds to the deadline of its command."""

PAGES_DELETED_MAX = 32
"""Dropped pages that a command deletes itself. If there are more, the collector deletes them."""

FREE_RUNS_MAX = 32
"""Runs of free page numbers in a head. The shortest of any more are never used again."""

PAGED_READS_MAX = 3
"""How often a read starts again because its pages have changed. Then it locks its keys."""

PAGED_KEYS_MAX = 4_096
"""Keys that a node remembers to have heads. With more it forgets all, and each costs a round once."""

STEP_BYTES, LIST_STEP_BYTES = 1024 * 1024, 24 * 1024 * 1024
"""About the most bytes in one step of HSCAN and its relatives, or of an export. A list that
changes can be exported only in one step, so that is larger."""

COLLECT_STEP_MS, COLLECT_REST_MS = 50, 2_000
"""The collector's pause between two steps, and between two passes."""

COLLECT_IDS, COLLECT_PAGES = 16, 64
"""Collections that it looks at in one step, or pages of one."""

COLLECT_FULL_PASS_MS = 600_000
"""How often every owner looks at all its collections, also at those that seem finished."""

DELIVERY_ENTRIES_MAX, DELIVERY_BYTES_MAX = 10_000, 8 * 1024 * 1024
"""New entries that one XREADGROUP delivers, or pending ones that one XAUTOCLAIM examines, and the
bytes of their pages. The rest is left for the next call."""

CONSUMER_SEEN_MS = 1_000
"""How old the time at which a consumer was seen must be, before a command that gets nothing renews it."""

WINDOW_ELEMENTS_MAX, WINDOW_BYTES = 20_000, 4 * 1024 * 1024
"""The most elements that kvctl may ask for on each side of a position. If their pages have more
bytes, it gets fewer."""

LIST_NEIGHBOURS = 4
"""By how many elements on each side an element is recognised in a list that has changed."""

LIST_REACH_NEAR, LIST_REACH_MAX = 200, 10_000
"""How many places away a read looks for it first, and how far it is looked for at all, within about
`STEP_BYTES`. The change of an element that has moved further is refused."""

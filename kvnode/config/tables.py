"""Limits of the DynamoDB door: DynamoDB's own, and those that bound a node's memory and time.

Promises: a request beyond a limit is refused with its name. Never: limits other doors.
"""

from __future__ import annotations

# ---- as in DynamoDB: beyond each, a ValidationException ----------------------------------------

ITEM_BYTES_MAX, ITEM_DEPTH_MAX = 400 * 1024, 32
"""An item's size by DynamoDB's rules, and the levels of lists and maps in it."""

ATTRIBUTE_NAME_BYTES_MAX = 65_535
"""A name in a request. Stored items may have longer ones."""

KEY_PART_BYTES_MAX = 2_048, 1_024
"""The value of a partition key, and of a sort key."""

EXPRESSION_BYTES_MAX, EXPRESSION_OPERATORS_MAX, EXPRESSION_CHOICES_MAX = 4_096, 300, 100
"""The text of an expression, its operators and functions, and the operands of one IN."""

PLACEHOLDER_BYTES_MAX = 2 * 1024 * 1024
"""The values of a request's placeholders, and its names as often as they are used."""

BATCH_WRITES_MAX, BATCH_GETS_MAX, TRANSACT_ITEMS_MAX = 25, 100, 100
TRANSACT_BYTES_MAX = 4 * 1024 * 1024
GLOBAL_INDEXES_MAX, LOCAL_INDEXES_MAX, PROJECTED_MAX, TABLE_TAGS_MAX = 20, 5, 100, 50
SEGMENTS_MAX, TABLE_NAMES_PAGE = 1_000_000, 100

POLICY_BYTES_MAX = 20 * 1024
"""The text of a resource policy."""

QUERY_BYTES = 1024 * 1024
"""Bytes of items after which a page of a Query or Scan ends."""

TOKEN_MS = 600_000
"""How long the token of a transaction is remembered."""

TTL_PAST_S = 5 * 365 * 86_400
"""A time to live that ended longer ago is ignored."""

SIGNATURE_MS = 900_000
"""How far the time of a signature may be from a node's."""

# ---- requests ----------------------------------------------------------------------------------

TABLE_HEAD_BYTES_MAX, TABLE_BODY_BYTES_MAX = 16 * 1024, 16 * 1024 * 1024
"""The headers and the body of a request. More is answered with 431 or 413."""

TABLE_BODY_MARKS_MAX, MARK_BYTES = 600_000, 100
"""Objects, arrays and commas in a body, and about the memory that each takes once it is decoded."""

LEGACY_PARTS_MAX = 4_096
"""Names and values in the legacy conditions and updates of a request, and names in `AttributesToGet`."""

ITEM_WORK_BYTES, PAGE_WORK_BYTES = 64 * 1024, 1024 * 1024
"""The least size that a request on an item is reckoned to have, and one that reads many. A request that has
waited for memory for half of its time is throttled."""

TABLE_REQUEST_MS, TABLE_RETRY_MS = 5_000, 20
"""How long a node works on a request, and how long it waits before it repeats a step of it."""

BATCH_REPLY_BYTES, ITEM_GETS_AT_ONCE = 4 * 1024 * 1024, 16
"""Bytes of items after which BatchGetItem leaves keys unprocessed; and its reads side by side."""

TABLE_LEASE_MS, TABLES_KEPT = 100, 2_500
"""How long a node uses what it has read of a table, and for how many tables it keeps that."""

TABLE_RENEW_MS = 40
"""A request that finds a table's lease this old has it renewed in the background."""

TABLE_HEDGE_MS = 500
"""How long a read waits for an owner's page before it asks again, and a read of one copy for its table."""

TABLE_CHANGES_KEPT = 32
"""The latest changes of a table that are recognized if an SDK repeats them."""

# ---- retries and reads of one copy -------------------------------------------------------------

RECEIPT_MS, RECEIPT_PAGE_BYTES = 120_000, 8 * 1024
"""How long a write is recognized, and the receipts that are moved out of an item together."""

RECEIPT_REPLY_BYTES, LONG_REPLY_BYTES, LONG_REPLIES_BYTES = 46, 4 * 1024, 16 * 1024
"""The longest reply that stays with its receipt; the longest that is kept at all; and the room for
those. A retry whose reply is gone is told that the write was made."""

SIGNED_LATELY_MS = 2_000
"""A first attempt that was signed longer ago may have been overtaken, and counts as a retry. The receipt of
a retry is dated so far ahead, so that a first attempt that comes sooner finds it too."""

STAMPS_KEPT = 100_000
"""A node remembers of at least so many versions that they are committed, and at most twice as many.
Others are read from a majority."""

STAMPS_KEPT_MIN, CACHE_BYTES_PER_STAMP = 1_000, 640
"""With a small `cache_bytes` it remembers fewer: one for each so many bytes, down to the first number."""

LAG_BYTES_MAX = 32 * 1024 * 1024
"""Old versions that a node keeps under `fault lag`. Beyond it, it lags less."""

# ---- background work ---------------------------------------------------------------------------

SURVEY_MS, SURVEY_IDLE_MS, SURVEY_TABLES = 500, 10_000, 64
"""How often a node looks for work in its tables, how often if it has none, and at how many at a time."""

TABLE_JOBS_MAX, JOB_ROWS, JOB_REST, JOB_REST_MS = 8, 64, 20, 2_000
"""Jobs of a node at once, the rows of one step, how many times as long as it has read a job or a count
rests between two passes, and a job's shortest rest."""

JOB_SLACK_MS = 1_000
"""How much longer than a lease and a request a job waits for requests with an earlier schema."""

SAMPLE_ITEMS, SAMPLE_KEYS, SAMPLE_MS = 2_000, 400, 300
"""The items and partition keys from which a table's size is estimated, and how long DescribeTable waits
for them."""

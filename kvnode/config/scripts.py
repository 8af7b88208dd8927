"""Limits of Lua scripts, and of commands on lists, sets and sorted sets.

Promises: no script can hold up a node's loop, or other scripts for long. Never: limits what a key may
hold (`versions.py`).
"""

from __future__ import annotations

SCRIPT_CPU_S = 1.0
"""Processor time of one script. Beyond it the Lua process ends, and the script has written nothing."""

SCRIPT_MEMORY_BYTES, SCRIPT_PROCESS_BYTES = 64 * 1024 * 1024, 160 * 1024 * 1024
"""Memory of Lua, and what its whole process may grow by: that has copies of keys and replies, too. A
script that needs more fails. With the node's own memory this must fit into 512 MB."""

SCRIPT_BYTES_MAX = 256 * 1024
"""Longest source of a script. A longer one is refused."""

SCRIPT_REPLY_BYTES_MAX, SCRIPT_REPLY_ITEMS_MAX = 8 * 1024 * 1024, 100_000
"""The strings of a script's reply together, and its elements. A larger reply is an error."""

SCRIPT_DEPTH_MAX = 100
"""How deep the tables of a reply, `cjson` or `cmsgpack` may be nested. Deeper ones are an error."""

SCRIPTS_KEPT, SCRIPTS_KEPT_BYTES = 2_000, 8 * 1024 * 1024
"""Scripts that a node knows by their SHA-1. Those that were not used for longest become NOSCRIPT."""

SCRIPTS_WAITING_MAX = 8_192
"""Scripts and other transactions that wait in the commit queue of one node. Further ones are refused."""

SCRIPT_SWAPS_MAX = 4
"""How often a batch on one key is evaluated without a lock. Then it takes one."""

CONTENDED_MS = 1_000
"""Once a batch has met another writer, batches on that key take their ballot first for up to so long."""

SCRIPT_WAIT_S = 10.0
"""A script that has waited so long for the Lua process is refused with TRYAGAIN."""

COMBINED_KEYS_MAX = 1_024
"""Keys of one union, intersection or difference: one turn unpacks them all. More are refused."""

COMBINED_ELEMENTS_MAX = 3_000_000
"""Elements of all its keys. More are refused."""

PICKED_BYTES_MAX = 4 * 1024 * 1024
"""Longest reply of SRANDMEMBER and the like with a negative count. A longer one is refused."""

SCRIPT_TIME_AHEAD_MS = 1_000
"""How far the time of a script may run ahead of the cluster's clock, to be later than its keys' versions.
A version from a clock that is further ahead is ignored."""

SCRIPT_RUNS_MAX = 256
"""How often a batch is evaluated because it lacks undeclared keys or pages. Then it is refused."""

SCRIPT_CALLS_AHEAD = 10_000
"""Commands that a script may still call once it lacks a key or a page, to find what else it needs."""

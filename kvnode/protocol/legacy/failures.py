"""The sentences of failures that nodes and clients before 0.7.0 compare, because they know no causes.

Promises: a failure whose cause has a row here is sent with that row's sentence, and such a sentence of
an older node is given its cause. Never: changes a row (`tests/releases/test_sentences.py`). A new
cause needs none.
"""

from __future__ import annotations

import re
from typing import NamedTuple


class FrozenSentence(NamedTuple):
    """What older releases say and expect for one cause."""

    template: str
    pattern: str = ""
    """What they look for in it, as a regular expression. Empty if they compare all of it."""


_NO_ROOM = "keys can be read and deleted, but not added or made larger"
_PAIR_SETTING = "(max_pair_bytes; kvctl up --max-pair)"
_COLLECTION = "(hash|list|set|sorted set|stream)"

FROZEN = {
    "after_deadline": FrozenSentence("it came after its deadline, by this node's clock"),
    "eventual_key": FrozenSentence("the key has mode eventual, and this needs mode strong"),
    "late_for_strong": FrozenSentence(
        "the key has mode strong, and another attempt may have been made in mode eventual"
    ),
    "too_busy": FrozenSentence("there is too much to do here for this request"),
    "stopping": FrozenSentence("the node is stopping: ask another one"),
    "key_exists": FrozenSentence("the key exists"),
    "key_changed": FrozenSentence("the key has changed since that context"),
    "keys_in_use": FrozenSentence("other clients kept using the keys of this transaction"),
    "keys_changing": FrozenSentence("other clients kept writing these keys"),
    "key_locked": FrozenSentence("transactions kept this key locked until the deadline passed"),
    "key_queue_timeout": FrozenSentence("others wrote this key until its deadline passed"),
    "mode_timeout": FrozenSentence("the deadline passed before the mode of the key was known"),
    "ring_change_timeout": FrozenSentence("the deadline passed while the owners changed"),
    "majority_timeout": FrozenSentence(
        "the deadline passed before a majority of the owners answered"
    ),
    "quorum_timeout": FrozenSentence("the deadline passed before enough owners answered"),
    "node_paused": FrozenSentence("the deadline passed while this node stood still"),
    "restore_unfinished": FrozenSentence(
        "a backup is being restored; if that was interrupted, run kvctl backup restore again"
    ),
    "needs_pages": FrozenSentence(
        "this needs the pages of a large collection: send it as a transaction"
    ),
    "unknown_function": FrozenSentence("this node does not know that function"),
    "unreadable_transaction": FrozenSentence("this node cannot read that transaction"),
    "no_pages_in_cache": FrozenSentence(
        "a cache takes no stream, and no collection that is stored in pages: use another database"
    ),
    # This one comes before the other patterns, because the key in it may be any text.
    "no_single_value": FrozenSentence(
        "{key!r} holds a {description}, which cannot be read as one value",
        "which cannot be read as one value$",
    ),
    "pair_too_large": FrozenSentence(
        "key and value are {size} bytes together, the most is {limit} " + _PAIR_SETTING,
        r"^key and value are \d+ bytes together, the most is",
    ),
    "string_too_large": FrozenSentence(
        "string exceeds maximum allowed size: key and value may have {limit} bytes "
        + _PAIR_SETTING,
        "^string exceeds maximum allowed size(?!: key and value may never)",
    ),
    "string_above_ceiling": FrozenSentence(
        "string exceeds maximum allowed size: key and value may never have more than {limit} "
        "bytes " + _PAIR_SETTING,
        "^string exceeds maximum allowed size: key and value may never",
    ),
    "collection_too_large": FrozenSentence(
        "{type} exceeds maximum allowed size: key and value may have {limit} bytes "
        + _PAIR_SETTING,
        f"^{_COLLECTION} exceeds maximum allowed size(?!: an element)",
    ),
    "element_too_large": FrozenSentence(
        "{type} exceeds maximum allowed size: an element has {size} bytes, and may have "
        "{limit} bytes " + _PAIR_SETTING,
        f"^{_COLLECTION} exceeds maximum allowed size: an element",
    ),
    "reads_too_many_pages": FrozenSentence(
        "this would read more than {megabytes} MB of large collections at once: use ranges, "
        "or HSCAN, SSCAN or ZSCAN",
        r"^this would read more than \d+ MB of large collections at once",
    ),
    "writes_too_many_pages": FrozenSentence(
        "this would write more than {megabytes} MB of large collections at once: do it in "
        "parts. Nothing was written",
        r"^this would write more than \d+ MB of large collections at once",
    ),
    "transaction_over_budget": FrozenSentence(
        "this would read, write or return more than {limit} bytes at once "
        "(max_transaction_bytes): do it in parts. Nothing was written",
        r"^this would read, write or return more than \d+ bytes at once",
    ),
    "transaction_too_large": FrozenSentence(
        "the transaction has {count} {what}; the limit is {limit}", r"^the transaction has \d"
    ),
    "disk_full": FrozenSentence(
        "the disk of {node} is full: "
        + _NO_ROOM
        + ". Deleted and expired keys take space until grace_ms has passed",
        f"^the disks? of .* full: {_NO_ROOM}",
    ),
    "cache_full": FrozenSentence(
        "cache {db} is over its budget on {node}: "
        + _NO_ROOM
        + ". Evicted keys take space for half a minute, and while a member is down",
        rf"^cache \d+ is over its budget on .*: {_NO_ROOM}",
    ),
    "cache_is_strong": FrozenSentence(
        "database {db} is a cache, which takes values in mode strong only",
        r"^database \d+ is a cache, which takes values in mode strong only",
    ),
    "script_not_compiled": FrozenSentence(
        "Error compiling script (new function): {problem}", "^Error compiling script"
    ),
    "wrong_arity": FrozenSentence(
        "wrong number of arguments for '{command}' command", "^wrong number of arguments for '"
    ),
    "bootstrap_waiting": FrozenSentence(
        "{node}, a founder that waits for {missing}", r"^\S+, a founder that waits"
    ),
}
"""By the name of the cause."""

REFUSAL_CODES = {
    "strong_key": "the key has mode strong",
    "stale_epoch": "the sender lacks a later ring",
    "other_epoch": "it has another ring",
    "lost_votes": "its registers were lost, and are not here again",
}
"""The refusals between members that travel as these words, and not as their names."""

WRONG_OPERAND = "An operand in the update expression has an incorrect data type"
"""A sentence of DynamoDB's. The owner of an item sends such errors as text alone."""

UNKNOWN_FIELD = "expected key=, password=, old_password= or cert="
"""What a node of 0.4.0 says of an identity with a scope."""

_WHOLE = {row.template: name for name, row in FROZEN.items() if not row.pattern}
_PATTERNS = [(row.pattern, name) for name, row in FROZEN.items() if row.pattern]


def cause_of(sentence: str) -> str:
    """The name of the cause for a sentence that has come without one. Empty if it is not known."""
    if sentence in _WHOLE:
        return _WHOLE[sentence]
    return next((name for pattern, name in _PATTERNS if re.search(pattern, sentence)), "")


def has_sentence(text: str, name: str, template: str) -> bool:
    """Whether a text has the sentence of a cause, the declared or the frozen one, with any fields."""
    templates = [template, FROZEN[name].template] if name in FROZEN else [template]
    patterns = (
        ".*".join(map(re.escape, re.split("{.*?}", each))).removeprefix(".*") for each in templates
    )
    return any(re.search(pattern, text) for pattern in patterns)


def is_wrong_operand(sentence: str) -> bool:
    """Whether an item's owner has answered with `WRONG_OPERAND`."""
    return sentence == WRONG_OPERAND


def rejects_scopes(reload_problem: str) -> bool:
    """Whether a node has failed to reload its identities because it knows no scopes."""
    return UNKNOWN_FIELD in reload_problem

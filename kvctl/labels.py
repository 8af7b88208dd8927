"""The labels that people read in place of names that programs rely on.

Promises: a name without a label is shown as it is. Never: applies to a format for programs, such
as JSON, TSV, CSV or the piped lines of `kvctl check`.

The labels of event kinds are declared with the events, in `kvnode/protocol/events.py`.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

Category: TypeAlias = Literal["column", "counter", "rule"]

LABELS: dict[Category, dict[str, str]] = {
    "column": {"JUDGED": "CHECKED", "STORY": "TITLE"},
    "counter": {
        "clients_gone": "replies_undeliverable",
        "dropped_at_gate": "dropped_awaiting_ring",
        "glanced": "batched_reads",
        "glanced_in_vain": "batched_reads_retried",
        "healed": "damaged_keys_repaired",
        "hinted": "hints_stored",
        "ignored_beat_for_another": "ignored_heartbeat_wrong_sender",
        "ignored_decree_answer": "ignored_ring_proposal_reply",
        "ignored_decree_of_another_branch": "ignored_diverged_ring_proposal",
        "ignored_glanced": "ignored_batched_read_reply",
        "ignored_gossip_of_a_leap": "ignored_implausible_gossip",
        "ignored_gossip_of_a_stranger": "ignored_gossip_about_unknown_node",
        "ignored_hole": "ignored_strong_key_recovery",
        "ignored_knock": "ignored_new_node",
        "ignored_knock_for_another": "ignored_new_node_wrong_sender",
        "ignored_late_decree": "ignored_late_ring_proposal",
        "ignored_said_by_a_stranger": "ignored_from_unknown_node",
        "leaves_mended": "merkle_leaf_mismatches",
        "lost": "messages_lost",
        "nonsense": "malformed_messages",
        "reaped": "tombstones_purged",
        "registers_read_elsewise": "registers_read_in_other_modes",
        "registers_reaped": "register_tombstones_purged",
        "strong_one_trip": "strong_one_trip_reads",
        "strong_outbid": "strong_rounds_preempted",
        "strong_riders": "strong_batched_writes",
        "undialled": "peer_addresses_unusable",
        "unhealed": "damaged_keys_unrepaired",
    },
    "rule": {"keys": "credentials", "r and w available": "quorums", "votes": "consensus"},
}


def label_of(category: Category, name: str) -> str:
    """What people read for a table's column, a node's counter, or a rule of `kvctl check`."""
    return LABELS[category].get(name, name)

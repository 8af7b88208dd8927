"""Limits of liveness: heartbeats, gossip, suspicion, and what members remember of a disk.

Promises: a dead node is suspected within two seconds; a paused or overloaded observer accuses
nobody.
Never: decides what a client waits for: that is `AVOID_MS` and `SILENT_MS`, which are shorter.
"""

from __future__ import annotations

# ---- heartbeats and gossip ---------------------------------------------------------------------

BEAT_MS = 250
"""How often a node beats directly to every peer, in clusters of up to `DIRECT_BEATS_MAX` members.
"""

DIRECT_BEATS_MAX = 32
"""Members of larger clusters hear of each other by gossip alone."""

REST_AFTER_MS = 5_000
"""A node without requests, writes and events for so long sends its heartbeats together with its peers."""

GOSSIP_MS = 1_000
"""How often a node sends its table of members to others."""

GOSSIP_FANOUT = 3
"""Random peers that get the table each time, beside one suspect and one seed."""

DRIFT_MS = 3
"""How far the estimate of a member's clock sinks with one heartbeat, unless a clock was set."""

CLOCK_TOLERANCE_MS = 50
"""A node counts times to live by its own clock while that is so close to the members' median."""

# ---- suspicion ---------------------------------------------------------------------------------

PHI_WINDOW = 100
"""Gaps between beats that a node remembers of each peer."""

PHI_SAMPLES_MIN = 8
"""Gaps without which there is no mean yet: `BEAT_MS` stands in for it."""

PHI_GAP_MAX_MS = 5_000
"""A longer gap means that the peer was away. It is not remembered."""

PHI_DEVIATIONS = 5.612
"""A peer is suspected when its silence is longer than the mean gap by so many deviations. That is a phi
of 8: of a hundred million gaps one is as long."""

PHI_DEVIATION_MIN_MS = 250
"""Least deviation that phi assumes, at a mean gap of `BEAT_MS`; it grows with the mean. So a peer
that beats each 250 ms is suspected after 1.65 s of silence."""

SUSPICION_LAPSE_MS = 5_000
"""An observer that has not been heard of for so long has no opinion any more."""

STARTING_SETTLE_MS, STARTING_MS_MAX = 1_000, 300_000
"""A restarted node says that it is starting until this long after it has met a majority, and at most."""

STALL_MS = 1_000
"""A node that itself stood still for longer forgives its peers the silence of that time."""

FLAP_DELAY_MS, FLAPS_MAX, FLAP_FORGET_MS = 1_000, 10, 60_000
"""A node that went down k times (at most the second number) within the third is up again only after
it has beaten for k times the first."""

# ---- sickness (docs/internals/sickness.md) -----------------------------------------------------

SICK_MS, SICK_FOR_MS = 500, 3_000
"""A peer whose answers would take the first time is sick: a transaction needs four of them within its
deadline. It stays sick for the second time, so that a fault which comes and goes counts as one."""

LOSS_BEATS, LOSS_RECENT_BEATS, LOSSY_MS = 32, 8, 1_000
"""A link is lossy if so many heartbeats have two gaps, one of them among the last few. Its answers are then
reckoned to take this time."""

LOSES_MOST_PERCENT, LOSES_SOME_PERCENT = 50, 25
"""A link that loses more than the first share counts for no quorum, until it loses less than the second."""

PADDING_BYTES, PADDED_BEATS = 9_100, 8
"""One echo of so many is padded beyond a jumbo frame, so that a link which loses large packets is found."""

DISK_TEST_MS, DISK_RETEST_MS = 3_000, 1_000
"""After so long without a commit a node tests its disk with one; after the second time if the disk is sick."""

SLOW_COMMITS_KEPT = 8
"""The longest wait of so many commits counts, until a quick one proves the disk sound."""

SLOW_READS_PERCENT, SLOW_READS_WINDOW_MS, SLOW_READS_MS = 30, 4_000, 1_000
"""A disk is sick if slow reads have blocked the loop for this share of the first time. Its answers are then
reckoned to take the second."""

QUICK_READS_PERCENT, SLOW_READS_FOR_MS = 5, 6_000
"""It is sound again once the share has been below this for so long."""

BLOCKED_TURN_MS = 50
"""After a turn that is so long, a node looks whether it has waited for a read."""

BEHIND_MS = 350
"""A node without a turn for so long is behind with its own work, and measures no link."""

QUICK_RTT_MS = 50
"""A shorter round trip tells the offset of a peer's clock, and so later the direction of a delay."""

# ---- disks -------------------------------------------------------------------------------------

ASK_DISK_MS = 200
"""How often a node that has started asks members which disk they remember it by, until they tell.
"""

SLOW_ANSWER_MS = 2_000
"""How long a node that has started waits for members that do not answer and do not count as down. It
neither votes nor counts meanwhile."""

TENURES_MAX = 1_024
"""Tenures that a disk remembers of its own. If a member has missed more, none of them counts as a
loss."""

TENURE_LEAP_MAX = 1 << 20
"""How far the number of a tenure may jump. A number further ahead is no disk's."""

TENURE_MARK_MS = 2_000
"""How often a node that writes tells others how far it got. They recognise a copy of its disk that
was made before."""

VOUCH_MS = 5_000
"""How long a new disk waits for all others to vouch for it. Then it begins exchanges with those in
reach."""

ALIVE_NOTE_MS = 60_000
"""How often a node notes on disk that it is in use, and its steady clock, so that a restart takes
neither back."""

# ---- what peers say ----------------------------------------------------------------------------

EPOCH_LEAP_MAX = 1 << 20
"""How far an epoch may jump: a month of one epoch every three seconds. A message with a later one
is nonsense."""

NONSENSE_MAX = 64
"""Kinds of nonsense that a node remembers, for each member that said it. With more the oldest is
forgotten."""

NONSENSE_TOLD_MS = 600_000
"""How long `status` and `check` mention nonsense, and how often at most an event tells of it."""

# ---- what a node tells of itself ---------------------------------------------------------------

LATELY_MS = 30_000
"""How often a node remembers the latencies counted so far. The percentiles in its report are of the
requests since the last time but one: of the last 30 to 60 seconds."""

LOGGED_NAME_BYTES = 80
"""A longer key or name is cut in a log."""
AUDIT_RECORDS_MAX = 200
"""A node stores so many destructive commands. A further one replaces the oldest."""
AUDIT_UNFINISHED_MAX = 32
"""Of more destructive commands under way at once, only the first are stored before they end."""
AUDIT_TEXT_CHARS = 500
"""The description of such a command is cut to this length, and so is its outcome."""
AUDIT_REPLY_MS = 600_000
"""Without a reply for so long, its outcome is recorded as unknown."""
EVENTS_MAX = 2_048
"""Events that a node remembers. With more the oldest are forgotten."""

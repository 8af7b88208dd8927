"""Limits of a node's measurements, and of the history that keeps them."""

HISTORY_STEPS_S = (2, 30, 300)
"""The length of a sample, and those of the summaries."""
HISTORY_SAMPLES_MAX = 1_000
"""A stretch of time that has more samples is answered with summaries."""
HISTORY_RECORD_BYTES_MAX = 1 << 20
"""A record that unpacks to more counts as damaged."""

PAUSE_MS = 20
"""A shorter time in which the process does not run is no pause."""
RTT_OUTLIER_MS = 100
"""A round trip that takes so much longer than the shortest recent one is an outlier."""

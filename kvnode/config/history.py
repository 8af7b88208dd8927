"""Limits of a node's measurements, and of the history that keeps them."""

HISTORY_STEPS_S = (2, 30, 300)
"""The length of a sample, and those of the summaries."""
HISTORY_KEPT_S = 25 * 3_600
"""Older records are deleted."""
HISTORY_BYTES, HISTORY_DISK_SHARE = 42_000_000, 0.01
"""Beyond the smaller of these, old records make room. With its WAL the file stays below 50 MB."""
HISTORY_MEMORY_BYTES = 2_000_000
"""The same for a node without a data directory."""
HISTORY_WAL_PAGES = 256
"""The history is synced only when its WAL has so many pages."""
HISTORY_SAVE_S = 3
"""New records are written with the first sample after this time."""
HISTORY_UNSAVED_BYTES = 1_000_000
"""Records that wait for a full or failing disk. The oldest are dropped."""
HISTORY_QUEUE_MAX = 4_096
"""Records that wait for the history's thread. The oldest are dropped."""
HISTORY_CLOSE_S = 1.0
"""How long a stop waits for the last records to be written."""
HISTORY_SAMPLES_MAX = 1_000
"""A stretch of time that has more samples is answered with summaries."""
HISTORY_ENTRIES_MAX = 1_000
"""Starts, events and slow requests in one answer, each. The newest are sent."""
HISTORY_READS_MAX = 16
"""Reads that wait for the history's thread. Further ones are refused."""
HISTORY_READ_MS, HISTORY_RECENT_SAMPLES = 1_500, 150
"""A read that takes longer is answered with the last samples, which are in memory."""
HISTORY_POLL_MS = 5
"""How often the loop looks whether a read has ended."""
HISTORY_RECORD_BYTES_MAX = 1 << 20
"""A record that unpacks to more counts as damaged."""
HISTORY_KEY_BYTES = 256
"""A longer key is stored cut."""

SAMPLE_LEADERS = 3
"""A sample names the clients and keys that are among so many highest in any figure."""
REFUSAL_SAMPLES, REFUSAL_SAMPLES_MIN, REFUSED_SHARE = 5, 3, 0.05
"""A report tells of the refusals in so many samples. It names a client that has met one cause in the second
number of them, and in more than this share of its requests."""
SAMPLE_LINKS = 16
"""Of more links, a sample has the worst."""
SAMPLE_QUEUES = 8
"""Of more lists in use, a sample has the longest. More streams take turns."""
SAMPLE_STREAM_ENTRIES_MIN = 100
"""The backlog of a shorter stream is not read."""
SAMPLE_CONNECTION_CHECKS = 256
"""Native connections of which one sample asks the kernel whether they are still open."""
METERED_MAX = 1_024
"""Clients, and keys, that are told apart during one sample. Further clients count as one."""
METERED_STEPS = 32
"""A transaction with so many steps is always metered, as a scan is. Other requests are sampled."""

PAUSE_MS = 20
"""A shorter time in which the process does not run is no pause. So a shorter sync may have waited for
a processor, and is never blamed on the disk."""
PAUSE_CHECK_MS, PAUSE_CHECK_IDLE_MS = 20, 100
"""How often a thread looks whether the process runs, with and without requests."""
SPANS_KEPT = 512
"""Pauses, syncs and readings of the processor time that are kept to explain slow requests."""
CPU_BOUND_SHARE = 0.75
"""A request has waited for the processor if the loop has used this share of its time."""
RTT_OUTLIER_MS = 100
"""A round trip that takes so much longer than the shortest recent one is an outlier."""
ROUND_TRIPS_KEPT = 40
"""The recent round trips of each link."""
CLOCKS_APART_MS = 2_000
"""Clocks that differ by more are noted in a sample."""

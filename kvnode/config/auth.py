"""Limits of keys and roles.

Promises: a connection without an identity costs a node little memory, and only for a short time.
Never: says who may do what (`kvnode/auth/roles.py`).
"""

from __future__ import annotations

AUTH_FILE_BYTES_MAX = 4 * 1024 * 1024
"""Largest list of identities, and largest key file. A larger one is refused."""

LOGIN_MS_MAX = 10_000
"""A connection to a front door that has no identity after this time is closed."""

LOGIN_BYTES_MAX = 4 * 1024
"""Bytes that a Redis client may send without an identity. Beyond them its connection is closed."""

LOGIN_TRIES_MAX = 3
"""Wrong passwords after which a connection is closed."""

REFUSALS_LOG_MS = 2_000
"""Refusals are logged at most this often, equal ones as one line with their number."""

REFUSALS_LOG_LINES = 8
"""Different refusals that are logged at a time. One more line gives the number of the others."""

OTHER_KEY_S = 1.0
"""While the cluster's key is being changed: how long a dialer tries one key before the other."""

REKEY_S = 0.25
"""A node with a new key dials its peers anew, one in this time, so that it keeps its quorums."""

HANDSHAKES_MS = 3.0
"""Time of a turn after which no further TLS handshake is computed. Those wait for later turns."""

CERTIFICATE_WARN_DAYS = 21
"""`kvctl check` and the log warn of a certificate that ends within this time."""
CERTIFICATE_WARN_SHARE = 0.25
"""They do not warn while more than this share of its lifetime is left. Issuers often renew at a third."""
CERTIFICATE_POLL_MS = 5_000
"""How often a node looks whether its TLS certificate or key file has changed."""

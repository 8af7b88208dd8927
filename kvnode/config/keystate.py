"""The names under which a node with keys reports their state among its settings.

Promises: `kvctl check` and the metrics read what the node writes. Never: names a secret.
"""

from __future__ import annotations

IDENTITIES = "identities_digest"
NODE_KEY = "node_key"
"""The public key with which the node dials."""
CLUSTER_KEY = "cluster_key"
"""The public key with which it answers."""
OTHER_CLUSTER_KEY = "other_cluster_key"
"""A second one that it accepts of other nodes. Absent unless the cluster's key is being changed."""
CERT_BEGINS, CERT_ENDS = "tls_cert_not_before", "tls_cert_not_after"
"""The dates of the doors' certificate, in seconds since 1970."""
CLIENT_CERT, CLIENT_CERT_ENDS = "client_cert_first_to_end", "client_cert_not_after"
"""The identity whose listed certificate ends first, and when."""
RELOAD_PROBLEM = "reload_problem"
"""What the last reload could not take. Absent if it took everything."""

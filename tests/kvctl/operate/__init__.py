"""Starting, scaling, repairing and reading back a cluster."""

"""Real processes, and how a test waits for them."""

"""One node driven by hand, and values for it."""

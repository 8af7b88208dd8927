"""The checkers, against histories that are known to be right or wrong."""

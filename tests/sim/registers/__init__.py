"""Mode `strong`: votes, functions and transactions."""

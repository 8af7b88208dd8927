"""The Python clients and their session."""

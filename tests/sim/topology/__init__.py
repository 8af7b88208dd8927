"""Rings, and data on its way to new owners."""

"""Simulated worlds, their faults, and words for their stories."""

"""Random work under random faults, and the commands that run it."""

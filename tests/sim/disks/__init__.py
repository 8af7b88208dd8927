"""Disks that are lost, cut, damaged or restored."""

"""Engines with much data: row files, the index of due rows, large rows, the pace of flushes."""

"""Ranges of registers, for the tasks of a protocol.

majority.py   pages of chosen values, from a majority. Read this first
copies.py     reads of one copy, and `fault lag`
"""

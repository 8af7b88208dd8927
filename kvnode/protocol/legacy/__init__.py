"""The sentences on which older releases rely. No other code decides anything by a sentence.

failures.py  those of failed requests, and of refusals between members
events.py    those of events, in replies, histories, audit records and recordings
moves.py     that of a move which waits for disk space
"""

"""The sentences on which older releases rely. No other code decides anything by a sentence.

events.py    those of events, in replies, histories, audit records and recordings
"""

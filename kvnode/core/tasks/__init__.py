"""Tasks: generators that ask their own node, for transactions and for protocols alike.

scheduler.py   runs them: requests, futures and timers. Read this first
api.py         what a protocol may ask of the core, and what the core tells it
"""

"""The Sentinel port: Redis clients ask it which node to use (docs/internals/sentinel.md).

commands.py     a row for each command, and its reply. Read this first
connection.py   one connection, with or without a login
"""

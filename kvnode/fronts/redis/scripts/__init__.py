"""Lua scripts of Redis clients, as far as they are pure. `shell/lua` runs the Lua itself.

requests.py   EVAL, EVALSHA and SCRIPT as requests to the node, and the scripts that a node knows
calls.py      `redis.call`: commands on the copies of a script's keys
"""

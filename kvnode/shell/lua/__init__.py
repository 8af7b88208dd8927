"""Lua scripts, in a child process: one line of Lua can crash an interpreter, or never return.

process.py       the child as its node sees it: jobs out, results in, a new child after a crash
child.py         the child's program, and the limits that the system enforces
interpreter.py   a job's steps, each script in the sandbox
sandbox.lua      the globals that a script can reach
values.py        between Lua's values and replies
cjson.py         `cjson`
numbers.py       `bit`, and `math.random`
binary.py        `cmsgpack` and `struct`
"""

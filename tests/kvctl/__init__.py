"""The command line and the Python clients. The console has a folder of its own.

client/      the Python clients and their session
cli/         commands as they are typed: their contract, their help, and their end
render/      what is concluded from reports, and how it is shown
operate/     starting, scaling, repairing and reading back a cluster
"""

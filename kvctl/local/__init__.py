"""Clusters on this machine, which `kvctl up` started. Their records are in `KVCTL_HOME`. Also the
commands that kvctl runs for its user.

cluster.py      a local cluster: how its nodes are started and stopped. Read this first
spec.py         what it consists of, as cluster.json keeps it
processes.py    processes, recognised by pid and start time, so that no other process is touched
warden.py       ends the nodes of a temporary cluster if their parent dies
addnode.py      nodes that are added later
keydir.py       a directory of keys, of a local cluster or of any other
reserve.py      free ports
procfaults.py   faults of processes: kill, stop, pause, wipe
bitrot.py       damage to a table file, on demand
faultlog.py     the records of these faults, with the time at which each one ends
dotlog.py       the writes of a key that were shown, so that their names stay
guarded.py      the command of `kvctl lock`; `watchdog.py` ends it in time, `foreground.py` lends it the terminal
programs.py     whether a command that the user names can be run
ends.py         why a process is gone, and what was done to nodes, as events
"""

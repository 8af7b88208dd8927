"""The checker of the console: a seeded operator acts on real nodes, and after each step an open
console and `kvctl check` must say what is true. See docs/internals/testing.md "The console".

run.py          a seed: act, wait until the cluster is at rest, and compare. Read this first
operator.py     the random steps, and the record of what they did
replicas.py     the truth: processes, and the keys and hints that each node holds
screens.py      reads the screens as text, and compares them with the truth
checklines.py   what each OK line of `kvctl check` claims
simulated.py    the verdict beside faults of simulated nodes, judged by requests (`requests.py`)
faulty.py       the same for the overview of real nodes
timeleft.py     the times left that were shown during a repair, against its end
largerepair.py  a repair of many keys with the default settings, for its times left
"""

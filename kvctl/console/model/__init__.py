"""What the console knows of a cluster, without widgets or colours: once a second, a new sample
becomes a new immutable view.

view.py        `ClusterView`: everything the pages show, made from the last view and a new sample. Read this first
sample.py      what one look at the cluster found
sampler.py     looks at the cluster once a second, in a thread of its own
rates.py       rates per second between two reports of a node
history.py     the nodes' stored samples as the points of plots
diagnoser.py   runs the diagnosis beside the polls
progress.py    how far the repair has come, and how long it will take
repairend.py   who lacks keys, and when the repair ends
troubles.py    what is wrong, why, and when it ends
feeds.py       where views come from: a running cluster or a recording
recording.py   writes samples to a file and reads them back
replay.py      plays a recording
asker.py       single requests to the cluster, for pages that need more than the view holds
cart.py        the key of the screen `play`, and the requests of its writers
writes.py      the confirmed writes of the data browser, and the one to undo
"""

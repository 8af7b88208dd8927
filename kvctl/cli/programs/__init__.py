"""The commands that start a program of their own.

One group is for hands and eyes: the shell and the console. The other one proves or measures what the
cluster can do.

    shell.py         `kvctl shell`; `prompt.py` is where its user types
    dashboard.py     the console in this terminal; `serve.py` shows it in a browser
    report.py        a recording of the console, as a page
    tradeoffs.py     `kvctl demo tradeoffs`
    playing.py       plays a demo, a lab or a scenario in the console, or saves it as a page
    demo.py          stories that are told on a cluster of their own
    learn.py         labs: predict, try, and be told why
    scenario.py      faults and load from a file, with a verdict
    simulate.py      the same with random faults, in the simulator
    load.py          steady traffic, and a count of what was lost
    activity.py      hot keys, slow requests and clients
    queues.py        lists and streams in use
    bench.py         how many requests a second, and how long they take
"""

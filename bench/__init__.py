"""The benchmarks. `python -m bench --list` names them, and docs/performance.md has their results.

    entries.py   the table of benchmarks, with the module of each. Read this first
    __main__.py  the runner
    results.py   the results file; medians, ranges and the order of turns
    page.py      `publish` saves a result and regenerates the pages
    headline.py  the main figures and their plot; `plotting.py` draws the other plots
    systems.py   how each system is started, and the requests that it gets
    generator.py runs `load.c`, the load generator
    counted.py   the workloads of `counts.py`. `lockstep.py` runs them on nodes in one process,
                 `marks.c` talks to valgrind, and `series.py` counts hops and syncs
    model.py     gives each of those nodes a core of its own, for `scaleout.py`
    jobs.py      the workloads of `applications.py`
    width/       features other than gets and puts, beside a peer or another checkout
    faults/      clients beside a slow, dead or distant node
    large/       benchmarks with gigabytes of data

Long test campaigns also live here: `seeds.py`, `mixed.py`, `calm.py`, `dense.py`, `storm.py` and `strong_load.py`.
"""

"""The command line as such: how it is read, carried out, completed and explained.

A function becomes a command in `command.py`, and sees a `Ctl`, the running command, which
`running.py` has. Everything that a user can type in several commands is read in one place.

    tree.py          puts the commands together, and runs one of them
    command.py       makes a command of a function, and gives it the shared options
    running.py       the running command: its client, its output, its questions
    descriptors.py   stdin, stdout and stderr, which may be closed; the limit of open files
    failures.py      what is said of a command that failed
    signals.py       how a command ends when Ctrl-C or SIGTERM comes
    aliases.py       the words of redis-cli and others, such as `set` and `del`
    words.py         reads times, sizes, counts, formats and modes
    conversion.py    converts arguments without pydantic, which halves the time to start
    settings.py      where a setting comes from: a flag, the environment, a context
    watching.py      `--watch`
    consent.py       `--dry-run`, and the question before something is broken
    help.py          the pages of `-h`; `examples.py` has the examples on them
    slots.py         which argument or option the cursor is in
    candidates.py    what may stand there: nodes, keys, contexts, ...
    completion.py    `kvctl completion`, and the answer to a shell
    parser.py        a line parsed and not run, for the console and the labs
    offers.py        the same answer for the console
    config.py        `kvctl config`
    about.py         `kvctl help` and `kvctl version`
"""

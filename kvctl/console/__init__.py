"""The console: a full-screen view of a cluster in the terminal, renewed once a second.

Promises: no other command imports this package, so `kvctl get` starts quickly. Never: shows a
figure without its age.

    sampler ─► Sample ─► recording (a file) ─► replay ─┐
                  └──────────────────────────────────► view.advance ─► ClusterView ─► pages

app.py            the application: screens, and what is typed after a colon. It is built on the next four
terminalapp.py    themes, the terminal's driver, crashes
viewing.py        views, messages, and the console's own events
keyinput.py       keys and pastes, and the user's bindings
acting.py         confirms and runs commands
board.py          what a page may read of the application and ask of it
page.py           what all pages have in common; `questionpage.py` for those that ask the cluster
pollingpage.py    a page that asks the cluster again and again
periods.py        the time that a page shows, and the nodes' history of it
screens           the pages
widgets           what pages are made of
text              what pages show, as lines of text
pictures          frames as SVG, and a story as a web page
model             what is known of the cluster
actions.py        kvctl commands run from the console
keyactions.py     what the data browser does to a key or a field
elementtable.py   pages through a stream or a large collection, and searches in it
traffic.py        the console's own `kvctl load`, and its counts
orders.py         what the forms for faults and for changes of members ask
keymap.py         every key
themes.py         the colours, also for terminals that have 16
completion.py     what can follow in a typed command
keyqueue.py       delivers keys one at a time
terminal.py       reads the terminal, whatever it sends
ending.py         signals, and the terminal after them
story.py          the process of the film, a demo, a lab or a scenario
player.py         the console that plays such a story, with captions; `playstates.py` has its states
unwatched.py      that player without a terminal: it prints the story, or takes its slides
stills.py         frames of a recording, for `kvctl report`
labconsole.py     the console with the lesson of a lab
web.py            the console in a browser; its page is in `browser`
"""

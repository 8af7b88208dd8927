"""What the console shows, as lines of text. Pure functions: no widget, no clock.

status.py     the two status lines at the top of every page
events.py     events, with similar ones folded into one line
facts.py      one node in words
matrix.py     how each node sees every other node
comparison.py the rows that compare nodes and links
cells.py      the colour and the letter of a node, and a quorum in words
ringscene.py  what the drawn ring shows: its nodes, the way of a key, the moves
ringpicture.py  that scene as a circle, on a `canvas.py` of half-blocks and braille
bands.py      circular bands, and which partition an arc shows
ringlinks.py  the bad links in it
change.py     the ring before and after a change of members
exchanges.py  the bar of the repair, and one exchange with its caption
healing.py    the panels of hints and of Merkle repair
play.py       the requests and the replicas of the screen `play`
nodetable.py  the columns of the tables of nodes
help.py       the keys of a page, and what its words mean, from `words.py`
figures.py    numbers, sizes and times in the form people read
summary.py    a whole recording in figures
values.py     a value as JSON, text, a table or hex
elements.py   the rows of a large collection
replicas.py   the replicas of a key side by side
captions.py   what the player says about a shot
report.py     a summary as an HTML file
"""

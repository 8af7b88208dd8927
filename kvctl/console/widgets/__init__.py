"""The widgets of the console. Each one shows one immutable value, and posts a message when the user
selects something.

table.py         a table whose cursor follows its row
grid.py          the partitions as cells
drawing.py       the ring as a circle
plot.py          a plot over time
palette.py     finds a screen, an action or a theme
pane.py          lines of text, with or without scrolling
dialogs.py       confirmations, forms and texts over a page
orderform.py     a form that puts a command together; `choice.py` is its list of words
prompt.py        the line for commands and filters
screennames.py   the names of all screens
lesson.py        the lesson of a lab, beside the page
toast.py         a message for some seconds
keybar.py        the keys of a page
editor.py        the editor for values
tones.py         text with tones, and the removal of terminal controls. Read this first
"""

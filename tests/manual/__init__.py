"""The manual: that it is complete, keeps no diary, and that its examples work.

pages.py          the pages, and the examples in them
reader.py         runs the examples of a page on real nodes
test_pages.py     every command, flag, setting and rule has its place
test_commands.py  every command in a sentence or a table is run by an example
test_tutorial.py  each command of the tutorial shows what the page says
test_examples.py  the examples of the other pages: `make test-docs`
test_figures.py   the benchmark runner, and the figures that it generates
"""

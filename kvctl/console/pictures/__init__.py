"""The console outside a terminal: in a saved story, in `kvctl report`, and in the manual.

svg.py      the one way in which frames are drawn. Read this first
camera.py   takes frames of a running console
"""

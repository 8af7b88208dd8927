"""The console outside a terminal: in a saved story, in `kvctl report`, and in the manual.

svg.py      the one way in which frames are drawn. Read this first
camera.py   takes frames of a running console
slides.py   a played story as one web page, made of `page.html` and `page.js`
"""

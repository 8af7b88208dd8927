"""Libraries of others at the front doors of real nodes, used as their docs show: `make test-apps`.

test_programs.py   runs each program twice, the second time with a node killed in the middle
test_contended.py  one lock and one limit for clients at all nodes, while one of these is killed
programs.py        the list of programs, from which the table of docs/internals/suites.md is made
python_apps.py     the programs in Python; `apps.js`, `apps.php` and `apps.rb` have the others
"""

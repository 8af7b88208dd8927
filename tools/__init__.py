"""Tools for developers that are neither tests nor benchmarks of the store.

make_async.py         `make async-client`: writes the asynchronous client from the blocking one
console_pictures.py   `make pictures`: the pictures of the manual
console_shop.py       example data and traffic for the pictures
gossip.py             what a simulated node has heard of the others, for tests and benchmarks
record_story.py       makes the recording that tests of screens replay
soak/                 `make soak`: the resources of real nodes under a steady load
live/                 real nodes for tests and benchmarks
"""

"""A leaderboard of 100,000 players: ranks, ranges, a cursor, a whole read and a copy."""

import os
from random import Random

from redis import Redis

server, draw = Redis.from_url(os.environ["REDIS_URL"], socket_timeout=120), Random(1)
scores = {b"player:%d" % number: float(draw.randrange(10**6)) for number in range(100_000)}
players = list(scores)
for start in range(0, len(players), 2_000):
    server.zadd("board", {player: scores[player] for player in players[start : start + 2_000]})
for player in draw.sample(players, 200):
    scores[player] += 500
    assert server.zincrby("board", 500, player) == scores[player]

ranking = sorted(players, key=lambda player: (scores[player], player), reverse=True)
assert server.zrevrange("board", 0, 9) == ranking[:10]
for rank in draw.sample(range(len(ranking)), 200):
    assert server.zrevrank("board", ranking[rank]) == rank
assert dict(server.zscan_iter("board", count=1_000)) == scores
assert server.zunionstore("last week", ["board"]) == len(players)
assert server.zrevrange("last week", 0, -1) == ranking

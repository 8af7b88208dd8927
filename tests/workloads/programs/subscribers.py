"""redis-py subscribes as a cluster client, and gets 500 messages in order."""

import os

from redis import Redis, RedisCluster

subscriber = RedisCluster.from_url(os.environ["REDIS_URL"]).pubsub()
subscriber.subscribe("news")
assert subscriber.get_message(timeout=60)["type"] == "subscribe"
publisher = Redis.from_url(os.environ["OTHER_URL"])
for number in range(500):
    publisher.publish("news", number)
assert [int(subscriber.get_message(timeout=60)["data"]) for _ in range(500)] == list(range(500))

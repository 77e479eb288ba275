import os

import redis

client = redis.from_url(os.environ["URL"])


def handle(message):
    for _ in range(message.json()):
        client.incr("n")

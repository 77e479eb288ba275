import os

import httpx

client = httpx.Client(base_url=os.environ["API"])


def handle(message):
    client.post("/", json={"name": message.text})

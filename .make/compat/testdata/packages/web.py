import os

import httpx
import requests


def handle(message):
    url = os.environ["URL"]
    facts = []
    for client in (requests, httpx):
        posted = client.post(url, params={"q": "ä b"}, json={"a": 1})
        facts.append(f"{client.__name__}: {posted.json()} {client.get(url + '/missing').status_code}")
    return "\n".join(facts)

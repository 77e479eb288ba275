"""Does what the first request of each message would do."""

import sys

from _rehearsal import URL, answered, rehearse


def post() -> None:
    response = sys.modules["requests"].post(URL, params={"a": 1}, json={"a": 1}, headers={"a": "b"}, timeout=1)
    response.raise_for_status()
    response.json()


def prepare() -> None:
    rehearse(answered(post), "requests urllib3 idna certifi simplejson")

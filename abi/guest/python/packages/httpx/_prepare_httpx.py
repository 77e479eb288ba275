"""Does what the first request of each message would do."""

import sys

from _rehearsal import URL, answered, rehearse


def prepare(name: str = "httpx") -> None:
    def post() -> None:
        sys.modules[name].post(URL, params={"a": 1}, json={"a": 1}, headers={"a": "b"}).json()

    rehearse(answered(post), name + " idna")

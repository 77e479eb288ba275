"""What a company's own client library often has. No undo could put all of it back."""

import asyncio
import functools
import json
import os
import urllib.request


def post():
    return json.load(urllib.request.urlopen(os.environ["URL"], b"{}"))


class Mailer:
    def __init__(self):
        self.recipients = []

    @classmethod
    @functools.cache
    def default(cls):
        return cls()

    def add(self, to):
        self.recipients.append(to)
        return self.recipients


class Client:
    def __init__(self, key, options={}):  # noqa: B006
        options.setdefault("key", key)
        self.options = options

    def login(self):
        post()
        return self.options


class Outbox:
    def mode(self):
        from shop import settings
        return settings.MODE

    def send_all(self):
        with open("/spool/events") as file:
            lines = file.read()
        post()
        os.truncate("/spool/events", 0)
        return lines

    async def wait(self):
        while not post().get("token"):
            await asyncio.sleep(3600)

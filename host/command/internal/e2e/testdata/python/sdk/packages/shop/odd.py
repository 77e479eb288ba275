"""State in less usual places."""

import functools
import itertools
import json
import random
import threading
import urllib.request

__token = None
hooks = []


def ask(url, body=b"{}"):
    return json.load(urllib.request.urlopen(url, body))


def token(url):
    token.value = getattr(token, "value", None) or ask(url).get("token", "made up")
    return token.value


def private_token(url):
    global __token
    __token = __token or ask(url).get("token", "made up")
    return __token


@functools.lru_cache
def session(url):
    return {}


class Single(type):
    instances = {}

    def __call__(cls, *args):
        if cls not in cls.instances:
            cls.instances[cls] = super().__call__(*args)
        return cls.instances[cls]


class Account(metaclass=Single):
    def __init__(self, key):
        self.key = key

    def who(self):
        return self.key


class Odd:
    def __init__(self, url):
        self.url, self.lock, self.seeded, self.jitter = url, threading.Lock(), random.Random(1), random.Random()

    def tokens(self):
        from shop.state import tokens
        for kept in tokens, session(self.url):
            kept.setdefault("token", ask(self.url).get("token", "made up"))
        return tokens["token"], session(self.url)["token"]

    def more_tokens(self):
        return token(self.url), private_token(self.url)

    def locked(self):
        self.lock.acquire()
        value = ask(self.url)["token"]
        self.lock.release()
        return value

    def draw(self):
        return self.seeded.randrange(100), self.jitter.random() < 1

    def upload(self, stream):
        return stream.read()

    def half(self):
        import shop.half  # noqa: F401
        return hooks


class Counter:
    def __init__(self):
        self.ids = itertools.count(1)

    def call(self):
        return next(self.ids)

"""An SDK that puts off its work until the first use, and keeps all kinds of state."""

import collections
import contextvars
import functools
import json
import os
import threading
import time
import urllib.request
import uuid

TYPE_CHECKING = False
if TYPE_CHECKING:
    from shop.answers import Order

registry = {}
calls = []
process_id = None
context = contextvars.ContextVar("context", default=None)


class Tracker:
    __slots__ = ("count", "last")

    def __init__(self):
        self.count = 0


@functools.cache
def tracker():
    return Tracker()


@functools.cache
def token(url):
    return json.load(urllib.request.urlopen(url + "/token", b"{}")).get("token")


def counted(method):
    count = 0

    @functools.wraps(method)
    def wrapper(self, *args, **named):
        nonlocal count
        count += 1
        self.client.seen["closure"] = count
        return method(self, *args, **named)

    return wrapper


class Orders:
    made = 0

    def __init__(self, client):
        self.client = client

    @counted
    def create(self, *, item: str) -> "Order":
        global process_id
        from shop import answers, plugin  # noqa: F401
        client = self.client
        process_id = process_id or uuid.uuid4().hex
        Orders.made += 1
        calls.append(item)
        tracker().count += 1
        tracker().last = item
        context.set(item)
        client.recent.append(item)
        client.local.depth = getattr(client.local, "depth", 0) + 1
        print("ordering", item)
        for hook in client.hooks:
            hook(item)
        request = urllib.request.Request(client.url + "/orders", json.dumps({"item": item}).encode(),
                                         {"Authorization": f"{token(client.url)} {client.key}"})
        return answers.Order(json.load(urllib.request.urlopen(request)))


class AsyncOrders:
    def __init__(self, client):
        self.client = client

    async def list(self):
        from shop import pages
        return pages.SIZE


class Client:
    def __init__(self, url, hooks=()):
        self.url, self.hooks = url, hooks
        self.seen, self.recent, self.local = {}, collections.deque(maxlen=9), threading.local()

    @functools.cached_property
    def orders(self):
        return Orders(self)

    @functools.cached_property
    def waiting(self):
        return AsyncOrders(self)

    @functools.cached_property
    def key(self):
        return os.environ.get("KEY")

    @functools.cached_property
    def session(self):
        return uuid.uuid4().hex, time.time()

    def kept(self, name):
        if name == "id":
            from shop.with_id import VALUE
        elif name == "time":
            from shop.with_time import VALUE
        else:
            from shop.with_secret import VALUE
        return VALUE

    def by_id(self):
        return self.kept("id")

    def by_time(self):
        return self.kept("time")

    def by_secret(self):
        return self.kept("secret")

    def remember(self):
        with open("/tmp/shop", "a") as file:
            file.write("x")
        with open("/tmp/shop") as file:
            return file.read()

    def in_background(self):
        threading.Thread(target=calls.append, args=["thread"]).start()

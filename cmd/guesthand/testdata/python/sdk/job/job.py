"""Uses the SDK. The payload names a function."""

import asyncio
import os
import sys

import shop

client = shop.Client(os.environ.get("URL", ""))
heard = []
hooked = shop.Client(os.environ.get("URL", ""), [lambda item: heard.append(item)])


def late(case):
    before = set(sys.modules)
    result = case()
    return f"{result} {sorted(name for name in sys.modules.keys() - before if name.startswith('shop'))}"


def state():
    return (shop.calls, shop.process_id, shop.Orders.made, shop.tracker().count, hasattr(shop.tracker(), "last"),
            shop.context.get(), client.seen, list(client.recent), vars(client.local), heard, list(shop.registry))


def order():
    return client.orders.create(item="tea" if heard else "cake").id, client.seen


def with_hook():
    return hooked.orders.create(item="tea").id, heard


async def pages(given):
    return await given.waiting.list()


def awaited():
    return asyncio.run(pages(client))


def own_values():
    client.orders.create(item="tea")
    return shop.process_id, *client.session, client.by_id(), client.by_time()


def secret():
    return client.by_secret()


def effects():
    found = client.remember(), len(shop.calls)
    client.in_background()
    return found


def handle(message):
    return late(globals()[message.text])

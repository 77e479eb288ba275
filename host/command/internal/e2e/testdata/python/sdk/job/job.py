"""Uses the SDK. The payload names a function."""

import io
import os
import sys

import shop.odd
from shop import habits as usual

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


def odd_state():
    return (*odd.tokens(), *odd.more_tokens(), odd.locked(), *odd.draw(), odd.upload(LOGO), odd.half(), counter.call(),
            shop.odd.Account(os.environ["KEY"]).who())


def own_values():
    client.orders.create(item="tea")
    return shop.process_id, *client.session, client.by_id(), client.by_time()


def secret():
    return client.by_secret()


def effects():
    found = client.remember(), len(shop.calls)
    client.in_background()
    return found


def habits():
    os.environ["SHOP_MODE"] = "live"
    return usual.Mailer.default().add("ada"), usual.Client(os.environ["KEY"]).login(), outbox.mode(), outbox.send_all()


outbox = usual.Outbox()
odd, counter, LOGO = shop.odd.Odd(os.environ.get("URL", "")), shop.odd.Counter(), io.BytesIO(b"logo")


async def handle(message):
    if message.text == "awaited":
        await outbox.wait()
        return f"{'shop.pages' in sys.modules} {await pages(client)}"
    return late(globals()[message.text])

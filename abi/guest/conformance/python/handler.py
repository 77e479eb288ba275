"""The conformance handler in Python. See README.md in the parent folder."""

import asyncio
import logging

import guesthand

remembered = b""


def handle(message):
    global remembered
    if "decode" in message.headers:
        return message.json() + 1
    if not message.payload:
        return "empty"
    op, _, rest = message.payload.partition(b"\n")
    if op == b"echo":
        return rest
    if op == b"remember":
        before, remembered = remembered, rest
        return before
    if op == b"sum":
        return str(sum(rest) % 2**32)
    operation = operations.get(op.decode())
    if not operation:
        raise guesthand.Permanent(f"unknown operation {op.decode()}")
    return operation(message, *rest.decode().split("\n"))


def failure(kind, ms, text):
    delay = int(ms) / 1000
    match kind:
        case "retry": return guesthand.Retry(text)
        case "retry-after": return guesthand.RetryAfter(text, delay)
        case "delay": return guesthand.Delay(text, delay)
        case "permanent": return guesthand.Permanent(text)
        case "reject": return guesthand.Reject(text)
        case "pause": return guesthand.Pause(text, delay)
    return Exception(text)


def fail(message, kind, ms, text):
    raise failure(kind, ms, text)


def wrap(message, kind, ms, text):
    try:
        fail(message, kind, ms, text)
    except Exception as e:
        raise Exception("outer") from e


def remark(message, *_):
    try:
        wrap(message, "permanent", 0, "inner")
    except Exception as e:
        raise guesthand.RetryAfter(delay=5) from e


def unmark(message, *_):
    try:
        wrap(message, "permanent", 0, "inner")
    except Exception as e:
        raise guesthand.Retry from e


def attributes(m, *_):
    return "\n".join([
        f"id={m.id}", f"job={m.job}", f"queue={m.queue}", f"attempt={m.attempt}", f"failures={m.failures}",
        f"delays={m.delays}", f"stalls={m.stalls}", f"interruptions={m.interruptions}", f"max_attempts={m.max_attempts}",
        f"enqueued_at={round(m.enqueued_at.timestamp() * 1000)}",
        f"deadline={'later' if m.deadline > m.enqueued_at else 'none'}", f"headers={','.join(m.headers)}",
        f"header={m.headers['x-tag']}", f"config={guesthand.config('color')}", f"secret={guesthand.secret('key')}",
        f"section={guesthand.section('conformance').decode()}", f"traceparent={m.traceparent}",
        f"none={'absent' if guesthand.config('none') is None else 'present'}", ""])


def result(message, *_):
    message.write("one")
    return "two"


def big(message, size):
    for start in range(0, int(size), 64 << 10):
        message.write("x" * min(64 << 10, int(size) - start))


def log(*_):
    logging.debug("debug")
    print("info")
    logging.warning("%s", "warn")
    logging.getLogger("orders").error("error")


def state(message, *_):
    message.state += b"x"
    raise guesthand.Delay(delay=1)


def state_big(message, *_):
    message.state = bytes(4097)


def http(message, url):
    r = guesthand.fetch(url).check()
    return f"{r.status} {r.headers['X-Test']} {r.text}"


async def together(message, *urls):
    pages = await asyncio.gather(*map(guesthand.fetch_async, urls))
    return "".join(page.text for page in pages)


def answer(call, *args, **named):
    """Returns the text of the host's error, or the result of the call."""
    try:
        return call(*args, **named)
    except guesthand.HostError as e:
        return e.answer


def kv(*_):
    store = guesthand.kv
    words = {None: "absent", True: "created", False: "exists"}
    get = lambda: answer(lambda: (store.get("k") or b"absent").decode())
    create = lambda value: answer(lambda: words[store.create("k", value, ttl=3600)])
    delete = lambda: answer(lambda: "ok" if store.delete("k") else "absent")
    put = lambda value: answer(lambda: store.put("k", value) or "ok")
    return ",".join([get(), create("1"), create("2"), get(), put("3"), get(), delete(), delete()])


def send(*_, name="X-Test", value="yes"):
    return answer(guesthand.send, "next", "conform", "hello", key="k1", delay=30, headers={name: value}) or "ok"


def send_broken(*_):
    return send(value="yes\nno") + "," + send(name="X:Test")


def await_signal(*_):
    payload = answer(guesthand.await_signal, "approval", 3600)
    return "timed out" if payload is None else payload


def panic(*_):
    raise Exception("boom")


def loop(*_):
    while True:
        pass


def grow(*_):
    hold = []
    while True:
        hold.append(bytes(1 << 20))


operations = {
    "fail": fail, "wrap": wrap, "remark": remark, "unmark": unmark, "attributes": attributes, "result": result, "big": big,
    "log": log, "remaining": lambda *_: str(int(guesthand.remaining() * 1000)), "state": state, "state-big": state_big,
    "http": http, "together": together, "kv": kv, "send": send, "send-broken": send_broken, "panic": panic,
    "bounds": lambda *_: [0][6], "loop": loop, "grow": grow, "await": await_signal,
}

"""A producer. Its first argument names what it sends, and it prints the results."""
import sys
import time
from datetime import date
from decimal import Decimal

import tasks
from celery import chord, group
from tasks import app, echo

PATIENCE = 180


def show(name, result, words=True):
    value = result.get(PATIENCE, propagate=False)
    if not words and isinstance(value, Exception):
        value = type(value).__name__
    print(f"{name}: {result.state} {value!r}", flush=True)


def alike():
    stamped = tasks.request.s()
    stamped.stamp(shop=7)
    sent = {
        "types": echo.delay([date(2026, 5, 2), Decimal("1.5"), 2**70, "Köln", {}]),
        "failure": tasks.fail.delay(),
        "retries": tasks.again.delay(),
        "eta": tasks.since.apply_async([time.time() + 2], countdown=2),
        "expired": echo.apply_async([1], expires="2001-01-01T00:00:00+00:00"),
        "stamps": stamped.delay(),
        "bzip2": echo.apply_async(["small"], compression="bzip2"),
        "state": tasks.report.delay(),
    } | {name + " of the producer": tasks.FLOWS[name]().delay() for name in ("options", "chord", "chord in a chain")}
    started = {name: tasks.start.delay(name) for name in tasks.FLOWS | tasks.LINKS}
    for name, result in sent.items():
        show(name, result)
    for name, result in started.items():
        show(name, app.AsyncResult(result.get(PATIENCE)), words=False)


def refused():
    for way in "nothing", "send", "revoke", "wait":
        show(way, tasks.careless.delay(way))
    show("pickle", tasks.pickled.delay())
    show("unknown", app.AsyncResult((app.signature("lost") | echo.s()).delay().id))


def flows(*names: str) -> None:
    for name in names:
        show(name, app.AsyncResult(tasks.start.delay(name).get(PATIENCE)))


def chords() -> None:
    for name in "chord", "chord of chains", "chord of chords", "chord with replace", "chord that fails", "groups":
        show(name, tasks.FLOWS[name]().delay(), words=False)
    show("refused member", chord([tasks.careless.s("send"), echo.s(1)], echo.s()).delay(), words=False)
    show("refused in a chain", chord([tasks.careless.s("send") | echo.s(), echo.s(1)], echo.s()).delay(), words=False)
    before_group = tasks.careless.s("send") | group(echo.s(), echo.s())
    show("refused before a group", chord([echo.s(1), before_group], echo.s()).delay(), words=False)
    show("group as body", chord([tasks.fail.s(), echo.s(1)], group(echo.s(), echo.s())).delay().results[0], words=False)


def left() -> None:
    show("left", tasks.left.apply_async([1], headers={"dry": False}))
    show("left in a chain", (echo.s(2) | tasks.left.s() | echo.s()).delay())
    show("left in a chord", chord([tasks.left.s(3), echo.s(4)], echo.s()).delay())
    show("left ends first", chord([tasks.left.s(5), echo.s(6).set(countdown=2)], echo.s()).delay())


def revoked() -> None:
    waiting = [echo.apply_async([n], countdown=3600) for n in range(2)]
    app.control.revoke([result.id for result in waiting] + ["member"])
    app.control.revoke_by_stamped_headers({"shop": [7, 8]})
    app.control.rate_limit("tasks.echo", "1/s")
    for result in waiting:
        show("waiting", result)
    stamped = echo.s(1).set(countdown=1)
    stamped.stamp(shop=7)
    show("stamped", stamped.delay(), words=False)
    show("member", chord([echo.s(1).set(task_id="member"), echo.s(2)], echo.s()).delay(), words=False)


def begin_endless() -> None:
    tasks.endless.apply_async(task_id="endless")


def terminate() -> None:
    app.control.revoke("endless", terminate=True)
    show("running", app.AsyncResult("endless"), words=False)


def start(name: str) -> None:
    tasks.start.delay(name)


def gathered() -> None:
    show("gathered", tasks.gather.delay([echo.apply_async([n], countdown=2).id for n in range(2)]))


def send(first, count):
    for n in range(int(first), int(first) + int(count)):
        tasks.square.apply_async([n], task_id=f"square-{n}", priority=n % 10, compression="zlib" if n % 3 else None)


def collect(count):
    results = [app.AsyncResult(f"square-{n}").get(PATIENCE) for n in range(int(count))]
    print(sum(square == n * n for n, (square, _) in enumerate(results)), sum(on_host for _, on_host in results))


globals()[sys.argv[1]](*sys.argv[2:])

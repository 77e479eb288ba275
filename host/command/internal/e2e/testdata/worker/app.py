"""A task for Celery, written for a worker process. TestWorkerApplications describes it."""

import os
import threading
import time
from collections.abc import Callable
from typing import Any

import psycopg
import redis
import sentry_sdk
from celery import Celery, signals

app = Celery("app")
sentry_sdk.init(dsn=os.environ["SENTRY_DSN"])
db = psycopg.connect("postgres://main", autocommit=True)
cache = redis.Redis.from_url(os.environ["REDIS_URL"])
db.execute("INSERT INTO starts VALUES (%s)", [str(cache.ping())])

events: list[int] = []
flushes = uncounted = 0


def flush() -> None:
    global events, flushes
    batch, events = events, []
    if batch:
        db.execute("INSERT INTO events SELECT unnest(%s::int[])", [batch])
    flushes += 1


def count() -> None:
    global uncounted
    n, uncounted = uncounted, 0
    cache.incrby("counted", n)


def every(seconds: float, function: Callable[[], None]) -> None:
    while True:
        time.sleep(seconds)
        function()


def stop(**named: Any) -> None:
    db.execute("INSERT INTO stops VALUES (1)")


def work(n: int) -> None:
    global uncounted
    cache.incr("runs")
    db.execute("INSERT INTO work VALUES (%s)", [n])
    events.append(n)
    uncounted += 1
    if n >= 0:
        return
    seen = flushes
    while flushes < seen + 2:
        time.sleep(0.02)
    db.execute("INSERT INTO work VALUES (%s)", [n])
    sentry_sdk.capture_message("a negative number")
    raise ValueError("rolled back")


threading.Thread(target=every, args=(0.1, flush), daemon=True).start()
threading.Thread(target=every, args=(1800, count), daemon=True).start()
signals.worker_process_shutdown.connect(stop)
app.task(work)

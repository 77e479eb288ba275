"""A task commits a row and starts a task for it, 200 times. Its next run skips the rows that exist."""

import os
from urllib.request import urlopen

import psycopg
from celery import Celery, signals

app = Celery("tasks", broker=os.environ.get("REDIS_URL"))


@app.task(name="rows")
def rows():
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        for n in range(1, 201):
            if db.execute("INSERT INTO items VALUES (%s) ON CONFLICT DO NOTHING", [n]).rowcount:
                follow.apply_async([n], queue="followups")
                urlopen(f"{os.environ['SERVER']}/{n}").read()


@app.task(name="follow", bind=True)
def follow(self, n):
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        db.execute("INSERT INTO followups VALUES (%s, %s) ON CONFLICT DO NOTHING", [n, self.request.id])


if os.environ.get("SEED"):
    signals.worker_ready.connect(lambda **_: rows.apply_async(queue="rows"), weak=False)

"""Sends tasks with the real Celery, and then waits as a real worker for the one that a handler sends."""
import os
from datetime import UTC, datetime, timedelta

import django
from proj import celery_app as app

django.setup()
from shop.tasks import book  # noqa: E402

for number in range(1, 1001):
    wait = 8 if number % 7 == 0 else 0
    book.apply_async([number], {"due": datetime.now(UTC) + timedelta(seconds=wait)}, countdown=wait, expires=3600)
book.apply_async([0, None], serializer="pickle")


@app.task(name="old.note")
def note(number):
    os.write(1, f"noted {number}\n".encode())
    os._exit(0)


app.conf.worker_enable_remote_control = False
app.worker_main(["--quiet", "worker", "--pool=solo", "--queues=old", "--without-gossip", "--without-mingle"])

"""Runs an empty task on the installed Celery, so that Python has specialised the way of a message."""

import sys
from functools import partial
from typing import Any

import _rehearsal
from _celery import named
from _celery.wire import PLAIN_END
from guesthand import Message, _host

NAME = "celery.rehearsal"


def empty(n: int) -> None:
    pass


def prepare() -> None:
    tracing = sys.modules.get("_celery.installed.tracing")
    if not tracing or not tracing.tracers:
        return
    app = named("celery._state").get_current_app()
    task = app.task(empty, name=NAME, base=named("celery.Task"), shared=False, lazy=False)
    del app.tasks[NAME]
    task.ignore_result = not tracing.results.is_redis(app.backend)  # another backend would store it
    task.track_started = task.soft_time_limit = None
    tracing.register(app, task)
    for headers in {}, {"expires": "2199-01-01"}:  # the short way, and the one through Celery's tracer
        _rehearsal.rehearse(partial(run, tracing, task, headers), "celery kombu vine dateutil")


def run(tracing: Any, task: Any, more: dict[str, str]) -> None:
    headers = {"task": NAME, "id": NAME, "Guesthand-Results": "host"} | more
    attributes = {"header." + name: value.encode() for name, value in headers.items()}
    attributes["headers"] = "\n".join(headers).encode()
    real = vars(_host).copy()
    vars(_host).update(attribute=lambda name: attributes.get(name) or real["attribute"](name), state_read=b"".lower,
                       payload=("[[1], {}" + PLAIN_END).encode().lower, call_start="".format)
    tracing.tasks[NAME] = task
    try:
        tracing.handle(Message())
    finally:
        del tracing.tasks[NAME]
        vars(_host).update(real)
        Message._current = None

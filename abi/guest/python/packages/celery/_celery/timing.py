"""Decides when a task that another one starts leaves: at once, as under Celery, or after the host's verdict."""

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import guesthand

from .request import Request

# A send from these functions takes the place of the running task, or counts for a chord, or starts a chord's body.
OUTCOMES = {"celery.app.task": ("retry", "replace", "add_to_chord"), "_celery.installed.chords": ("close", "unlock")}
# The tracer calls these modules to start what follows from a task's end: its chain, its callbacks, its chord's body.
WORKFLOWS = "celery.canvas", "celery.app.amqp", "celery.backends", "_celery"

batches = 0  # how many calls of `together` are under way


def at_once() -> bool:
    """Older hosts, which cannot send at once, lack the attribute."""
    return guesthand.attribute("transaction") == "0" and not follows_outcome(sys._getframe(1))


def follows_outcome(frame: FrameType | None) -> bool:
    """Returns True if Celery itself sends the task, because of the running one's outcome. The host may still overrule
    that outcome. Celery passes nothing by which a producer could tell, so the callers decide."""
    called = ""
    while frame:
        module = frame.f_globals.get("__name__", "")
        if module == "celery.app.trace":
            return bool(called.startswith(WORKFLOWS))
        if frame.f_code.co_name in OUTCOMES.get(module, ()):
            return True
        called = module
        frame = frame.f_back
    return False


def flush(request: Request | None) -> None:
    if batches:
        return
    if not guesthand._flush() and request:  # a durable run is in the middle of a transaction
        request.unsent = True


def together(request: Request | None, start: Callable[[], Any]) -> Any:
    """Sends the tasks of a group or chord in one batch. A chord's cohort cannot leave without its members."""
    global batches
    batches += 1
    try:
        return start()
    finally:
        batches -= 1
        if at_once():
            flush(request)


def run_name() -> str:
    """Returns a text for the ids of new tasks. Each run has its own, because the tasks of an earlier run may have left,
    and this run may start others."""
    attempt = guesthand.attribute("attempt")
    return "" if attempt == "1" else f"/{attempt}"

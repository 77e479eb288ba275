"""Keeps track of work that may outlast the handler's return. _ending.py finishes it."""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import FrameType

from . import Message, _host

WARN = 4
FAILED = "work in the background failed: "
TIMERS = 1.0  # seconds in all that a run's end waits for the timers of daemons, and for those of an event loop
LIBRARY_TIMER = 0.5  # seconds; a library's longer timer is taken for a keep-alive

steps: dict[object, Callable[[], object]] = {}  # what the end of this run must call, by its owner
failures: list[BaseException] = []  # the first one fails the run
refused: dict[str, Exception] = {}  # the author's writing requests that have failed after the return, by method and URL
returned = False  # the handler can no longer see an error

_RUNTIME = {*getattr(sys, "stdlib_module_names", ()), "guesthand", "_threads", "_executors", "_ending", "_refusals",
            "_library"}


def is_own(file: str) -> bool:
    """Only the author's files have relative names."""
    return not file.startswith(("/", "<"))


def origin() -> tuple[str, bool]:
    """Returns the author's line that has led to this call, or "", and whether no package is in between."""
    frame: FrameType | None = sys._getframe(1)
    direct = True
    while frame:
        if is_own(frame.f_code.co_filename):
            return f"{frame.f_code.co_filename}:{frame.f_lineno}", direct
        direct = direct and str(frame.f_globals.get("__name__")).partition(".")[0] in _RUNTIME
        frame = frame.f_back
    return "", False


def at_end(owner: object, step: Callable[[], object]) -> None:
    """What the top level has begun is not the work of a message."""
    if Message._current:
        steps[owner] = step


def begun(what: str, place: str) -> str:
    return f"{what}, begun at {place}" if place else what


def dropped(what: str, place: str) -> None:
    _host.log(WARN, "unfinished work was dropped: " + begun(what, place))


def failed(what: str, place: str, error: BaseException, fatal: bool = True) -> None:
    """Reports an error that nobody has caught."""
    text = FAILED + begun(what, place)
    if fatal:
        failures.append(Exception(text))
        failures[-1].__cause__ = error
    else:
        _host.log(WARN, f"{text}: {error!r}")


def own_place() -> str:
    """Returns the author's line that has begun the current task or thread, or "" if a library works by itself."""
    loop = "asyncio" in sys.modules and sys.modules["asyncio"]._get_running_loop()
    if task := loop and sys.modules["asyncio"].current_task(loop):
        return getattr(task, "begun_at", "") or origin()[0]
    thread = "_threads" in sys.modules and sys.modules["_threads"].stack[-1]
    return str(thread.place) if thread and thread.own else origin()[0]


def answered(doing: str, status: int) -> None:
    """Notes a request's status, or the host's error. Most statuses below 500 may be what the caller expects, and a
    retry would not change them."""
    method = doing.partition(" ")[0]
    if not (returned or refused) or method in ("GET", "HEAD", "OPTIONS"):
        return
    if 0 < status < 500 and status != 429:
        refused.pop(doing, None)
    elif returned and (place := own_place()):
        why = f"the server answered {status}" if status > 0 else "it has no response"
        refused[doing] = Exception(f"{FAILED}{begun('a ' + method, place)}: {why}")

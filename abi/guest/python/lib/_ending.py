"""Ends a message as Python ends a program: threads and sockets finish their work, and libraries send what they have
collected."""

import atexit
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import _folders
import _guesthand as host
import _threads
from _threads import fresh
from guesthand import Permanent, _run, _unfinished

# The packages whose functions for atexit are left out. For logging, see watch_handlers.
needless = {"logging", "multiprocessing"} | (set() if fresh else {"weakref"})

flushes: dict[str, Callable[[], object]] = {}  # by a package's name, what sends its batches and leaves it usable


class Exit:
    """A function that was given to atexit."""

    def __init__(self, function: Any, call: Callable[[], object], package: str) -> None:
        self.function = function
        self.call = call
        self.package = package
        self.name = "atexit's function " + getattr(function, "__qualname__", type(function).__name__)
        self.place, self.direct = _unfinished.origin()
        self.lasting = not _run.Message._current or package in flushes  # it is not for one message's objects

    def run(self, function: Callable[[], object]) -> None:
        try:
            function()
        except (Exception, SystemExit) as e:
            _unfinished.failed(self.name, self.place, e, fatal=self.direct and isinstance(e, Exception))

    def flusher(self) -> Callable[[], object] | None:
        """The function itself may close what the next message needs."""
        owner = getattr(self.function, "__self__", None)
        return flushes.get(self.package) or getattr(owner, "force_flush", None) or getattr(owner, "flush", None)

    def flush(self) -> None:
        if flush := self.flusher():
            self.run(flush)
        else:
            exits.remove(self)
            _unfinished.dropped(f"{self.name}, which never runs if messages share the instance", self.place)


exits: list[Exit] = []


def register(function: Any, /, *args: Any, **named: Any) -> Any:
    package = str(sys._getframe(1).f_globals.get("__name__")).partition(".")[0]
    if package not in needless:
        exits.append(Exit(function, partial(function, *args, **named), package))
        _run.background = True
    return function


def unregister(function: Any, /) -> None:
    exits[:] = [entry for entry in exits if entry.function != function]


def is_warming() -> bool:
    return bool(host.attribute("warming") == b"1")


def run_exits() -> None:
    """After a sample of a warm image, the clients must stay open, and the functions must stay for real messages."""
    warming = bool(exits) and is_warming()
    for entry in exits[::-1]:
        if warming and (entry.lasting or entry.package == "weakref"):
            if flush := entry.flusher():
                entry.run(flush)
        elif entry in exits:  # another one may have taken it back
            exits.remove(entry)
            entry.run(entry.call)


def watch_handlers(logging: Any) -> None:
    """A run only pays for flushing the log if a handler can hold records back."""
    add = logging._addHandlerRef

    def add_handler(handler: Any) -> None:
        add(handler)
        if type(handler).flush.__module__ != "logging" or type(handler).close.__module__ != "logging":
            _run.background = True

    logging._addHandlerRef = add_handler


def flush_handlers(logging: Any) -> None:
    for reference in logging._handlerList[::-1]:
        handler = reference()
        try:
            if handler and getattr(handler, "flushOnClose", True):
                handler.flush()
            if handler and _threads.exiting:
                handler.close()
        except Exception as e:
            if not getattr(getattr(handler, "stream", None), "closed", False):
                _unfinished.failed(f"flushing the log to {handler!r}", "", e, fatal=False)


def flush_libraries() -> None:
    if fresh:
        _threads.exiting = not is_warming()
        run_exits()
    else:
        for entry in exits[::-1]:
            entry.flush()
    if "logging" in sys.modules:
        flush_handlers(sys.modules["logging"])


def take_steps(run_threads: Callable[[], None]) -> None:
    run_threads()
    while _unfinished.steps:
        _unfinished.steps.pop(next(iter(_unfinished.steps)))()
        run_threads()
    if _folders.buffered:
        _folders.flush()


def check() -> None:
    if _unfinished.failures:
        raise _unfinished.failures[0]
    if _unfinished.refused:
        raise _unfinished.refused.popitem()[1]


def after_success() -> None:
    """If it raises an error, after_failure follows."""
    _unfinished.returned = True
    _threads.run_ready()
    _threads.run_due()
    take_steps(_threads.finish)
    check()
    flush_libraries()
    take_steps(_threads.finish)
    check()
    reset()


def show(error: BaseException, hooked: bool, durable: bool) -> None:
    """Lets a hook, such as Sentry's, see an error."""
    outcome = _run.mark(error)
    uncaught = None if outcome else error
    if isinstance(outcome, Permanent) and not durable:
        uncaught = outcome.__cause__  # as for a failed task of Celery
    if hooked and uncaught:
        sys.excepthook(type(uncaught), uncaught, uncaught.__traceback__)


def after_failure(error: BaseException, hooked: bool) -> None:
    """Nothing here changes the outcome."""
    _unfinished.returned = True
    # The next durable run goes on after the last request that succeeded, so it would not repeat the one that failed.
    # It collects the same batches again.
    durable = host.attribute("durable") == b"1"
    try:
        show(error, hooked, durable)
        _threads.run_ready()
        if not durable:
            flush_libraries()
            take_steps(_threads.run_ready)
    except Exception as e:
        host.log(_unfinished.WARN, f"sys.excepthook or other work after the handler's error failed: {e!r}")
    reset()


def reset() -> None:
    _threads.drop()
    _unfinished.steps.clear()
    _unfinished.failures.clear()
    _unfinished.refused.clear()
    _unfinished.returned = False


vars(atexit).update(register=register, unregister=unregister, _run_exitfuncs=run_exits, _clear=exits.clear,
                    _ncallbacks=exits.__len__)

"""Tells a message's work from background work, for instances = "worker". Threads and tasks belong to the message that
has started them, until that ends."""

from __future__ import annotations

from _contextvars import ContextVar
from collections.abc import Callable

from . import _host

TYPE_CHECKING = False  # importing typing would slow every start
if TYPE_CHECKING:
    from threading import Timer


class Owner:
    """Stands for a message."""

    def __init__(self) -> None:
        self.rolled_back = False
        self.postponed: set[object] = set()  # the code of the timers of background work that it has cancelled


WARN = 4
owner: ContextVar[object] = ContextVar("guesthand.owner", default=None)
message: Owner | None = None  # the current one; always None in other kinds of instance
transaction = False  # it has one
before_statement: Callable[[], None] | None = None  # _worker.py sets it


def begin(with_transaction: bool) -> None:
    global message, transaction
    message, transaction = Owner(), with_transaction
    owner.set(message)


def end() -> None:
    global message, transaction
    message, transaction = None, False
    owner.set(None)


def fail() -> None:
    if message:
        message.rolled_back = transaction


def owns() -> bool:
    return owner.get() is message


def tell(statement: bool = False) -> None:
    """Precedes a call whose effect belongs either to the message or to nobody."""
    if statement and transaction and before_statement:
        before_statement()
    if statement and isinstance(whose := owner.get(), Owner) and whose.rolled_back and whose is not message:
        whose.rolled_back = False
        _host.log(WARN, "sql: work that a failed message has started goes on after the rollback; "
                        "its statements commit on their own, and a retry may repeat them")
    if message:
        _host.call_start("run_side", "message" if owns() else "background", b"", 0)


def inherited(function: Callable[[], object]) -> Callable[[], object]:
    """Returns the function for a new thread."""
    whose = owner.get()

    def run() -> object:
        owner.set(whose)
        return function()

    return run


def keep_debounced_aside(timer_class: type[Timer]) -> None:
    """A flush that a message puts off stays background work, because it has the events of earlier messages."""
    cancel = timer_class.cancel

    def code(timer: Timer) -> object:
        function = getattr(timer.function, "func", timer.function)
        return getattr(function, "__code__", type(function))

    def start_for_owner(timer: Timer) -> None:
        whose = vars(timer)["_guesthand_owner"] = None if message and code(timer) in message.postponed else owner.get()
        before = owner.set(whose)
        try:
            super(timer_class, timer).start()  # looked up late, because Sentry wraps it
        finally:
            owner.reset(before)

    def cancel_and_note(timer: Timer) -> None:
        if message and not timer.finished.is_set() and vars(timer).get("_guesthand_owner", message) is not message:
            message.postponed.add(code(timer))
        cancel(timer)

    for name, method in ("start", start_for_owner), ("cancel", cancel_and_note):
        setattr(timer_class, name, method)

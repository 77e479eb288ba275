"""Threads that take turns: one runs until it ends, sleeps, or waits for another.

A thread that waits leaves the stack if it can; see threads.c. Otherwise, as the main thread always does, it runs the
others on top of itself. It can then only go on when they have left."""

from __future__ import annotations

import _thread
import sys
from collections import deque
from collections.abc import Callable
from functools import partial
from time import monotonic
from time import sleep as sleep_alone
from types import MethodType
from typing import Any

import _guesthand as host
from guesthand import _run

MOST = 1000  # threads at the same time
LONG = 60  # seconds; a daemon's timer must not cut such a sleep into pieces, or a durable run could not end for it
PATIENCE = 5  # seconds that a sleeping daemon may keep the threads below it waiting
YIELDS = 1000  # turns after a message for threads that call sleep(0), as Sentry's does between two events
NEVER = float("inf")


def no() -> bool:
    return False


class Handle:
    """A thread, with the methods that the module threading calls."""

    function: Callable[[], object]
    state: object = None  # belongs to threads.c
    ident = 1
    daemon = done = False
    deadline = NEVER
    blocked_others = 0.0  # seconds

    def __init__(self) -> None:
        self.ready: Callable[[], object] = lambda: True

    def is_done(self) -> bool:
        return self.done

    def join(self, timeout: float | None = None) -> None:
        wait(self.is_done, timeout)


stack = [Handle()]  # the main thread first, the one that runs last
waiting: deque[Handle] = deque()  # all others
failures: list[Exception] = []  # of threads that would have gone on in CPython
last_ident = 1


def start(function: Callable[[], object], handle: Handle, daemon: bool) -> int:
    global last_ident
    if len(waiting) >= MOST:
        raise RuntimeError(f"can't start new thread: a handler can have {MOST} at the same time")
    last_ident += 1
    _run.threads = True
    handle.function, handle.daemon, handle.ident = function, daemon, last_ident
    waiting.append(handle)
    return last_ident


# Both need a frame of their own. If leave succeeds, its caller gets the result of reenter.
def leave() -> Any:
    return host.leave_thread()


def reenter() -> Any:
    return host.reenter_thread()


def step(now: float) -> bool:
    """Gives the next thread that can go on its turn, and reports whether there was one."""
    for _ in range(len(waiting)):
        if waiting[0].deadline <= now or waiting[0].ready():
            break
        waiting.rotate(-1)
    else:
        return False
    thread = waiting.popleft()
    function, state = thread.function, thread.state
    thread.function, thread.state = reenter, None
    stack.append(thread)
    try:
        thread.state = host.run_thread(state, thread.ident, function)
    finally:
        stack.pop()
        thread.done = not thread.state
    if thread.state:
        waiting.append(thread)
    return True


def next_timer(daemons: bool) -> float:
    return min((thread.deadline for thread in waiting if daemons or not thread.daemon), default=NEVER)


def wait(ready: Callable[[], object], timeout: float | None = None, daemons: bool = True) -> bool:
    """Lets other threads run until ready returns true, or for timeout seconds. A negative timeout is none. Without
    `daemons`, their timers only count in the first seconds."""
    if ready():
        return True
    me, now = stack[-1], monotonic()
    deadline = NEVER if timeout is None or timeout < 0 else now + timeout
    me.ready, me.deadline = ready, 0 if timeout == 0 else deadline
    if leave():
        return bool(ready())
    soon = now + PATIENCE
    while True:
        if not step(now):
            until = min(deadline, next_timer(daemons or next_timer(daemons=True) < soon))
            check_stack(now, until)
            sleep_alone(max(0, until - now))
            now = until  # the clock stands still at the top level of a script
        now = max(now, monotonic())
        if ready() or now >= deadline:
            return bool(ready())


def check_stack(now: float, until: float) -> None:
    """Raises an error if sleeping until this time would not help."""
    *below, me = stack
    if below and (me.daemon or me.deadline == next_timer(daemons=False) == NEVER):
        since = min(now if thread.ready() else max(now, thread.deadline) for thread in below)
        me.blocked_others += until - since if until > since else 0
    if until < NEVER and me.blocked_others <= PATIENCE:
        return
    if not below:
        raise failures[0] if failures else RuntimeError("deadlock: all threads wait, and none can wake the others")
    failures.append(RuntimeError(
        "a thread waits where it cannot let the others run: threads in a handler take turns; see docs/python.md"))
    raise failures[-1]


def sleep(module: object, seconds: float, /) -> None:
    if (waiting or len(stack) > 1) and seconds >= 0:
        wait(no, seconds, daemons=seconds < LONG)
    else:
        sleep_alone(seconds)


def run_ready() -> None:
    """Runs threads until all wait, if only for a timer."""
    stack[-1].deadline = -NEVER
    for _ in range(YIELDS):
        if not step(0):
            return
    while step(-NEVER):
        pass


def finish() -> None:
    """Ends a message as Python ends a program, except that idle threads, such as those of a pool, may stay."""
    run_ready()
    while next_timer(daemons=False) < NEVER:
        wait(no, max(0, next_timer(daemons=False) - monotonic()))
        step(monotonic())
        run_ready()
    if failures:
        raise failures[0]


def before_select(loop: Any, timeout: float | None) -> float | None:
    """Runs other threads while an event loop is idle. Returns how long the loop may then wait for the host."""
    if not loop.waiting:
        wait(lambda: loop._ready, timeout, daemons=timeout is None or timeout < LONG)
        return 0
    wait(no, 0)
    if loop._ready or any(thread.ready() for thread in waiting):
        return 0
    left = min(NEVER if timeout is None else timeout, max(0, next_timer(daemons=False) - monotonic()))
    return None if left == NEVER else left


class Waiter:
    """The lock that a Condition sleeps on. Unlike one in C, it lets the thread leave the stack."""

    free = True

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        if not self.free and not wait(lambda: self.free, timeout if blocking else 0):
            return False
        self.free = False
        return True

    def release(self) -> None:
        self.free = True


def call(function: Any, args: Any, named: Any) -> Any:
    """Is function(*args, **named), without the C that CPython uses for a method or a partial."""
    while type(function) is partial:
        function, args, named = function.func, (*function.args, *args), function.keywords | named
    if type(function) is MethodType:
        function, args = function.__func__, (function.__self__, *args)
    return function(*args, **named)


def start_new_thread(function: Any, args: Any, named: Any = None, /) -> int:
    def run() -> None:
        try:
            call(function, args, named or {})
        except SystemExit:
            pass
        except Exception as e:
            sys.__excepthook__(type(e), e, e.__traceback__)

    return start(run, Handle(), daemon=True)


def adapt_threading(threading: Any) -> None:
    def start_later(bootstrap: Any, handle: Handle, daemon: bool) -> None:
        """The caller must not wait for the start, because it often holds a lock that the thread needs."""
        thread = bootstrap.__self__
        thread._ident = start(bootstrap, handle, daemon)
        thread._started.set()

    def run(self: Any) -> None:
        try:
            if self._target is not None:
                call(self._target, self._args, self._kwargs)
        finally:
            del self._target, self._args, self._kwargs

    vars(threading).update(_ThreadHandle=Handle, _start_joinable_thread=start_later, _allocate_lock=Waiter)
    threading.Thread.run = run


def adapt_queue(queue: Any) -> None:
    queue.SimpleQueue = queue._PySimpleQueue  # the one in C waits without a lock


def adapt_executor(module: Any) -> None:
    item = module._WorkItem
    module._WorkItem = lambda future, *work: item(future, call, work, {})


# A method, because it must not become one if a class keeps it.
vars(sys.modules["time"])["sleep"] = MethodType(sleep, sys.modules["time"])
vars(_thread).update(start_new_thread=start_new_thread, start_new=start_new_thread)

"""Threads that take turns: one runs until it ends, sleeps, or waits for another.

A thread that waits leaves the stack if it can; see threads.c. Otherwise, as the main thread always does, it runs the
others on top of itself. It can then only go on when they have left."""

from __future__ import annotations

import _thread
import sys
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from time import monotonic
from time import sleep as sleep_alone
from types import FrameType, MethodType
from typing import Any

import _guesthand as host
import _image
from guesthand import Message, _holding, _run, _side, _unfinished
from guesthand._unfinished import failures

MOST = 1000  # threads at the same time
LONG = 60  # seconds; a daemon's timer must not cut such a sleep into pieces, or a durable run could not end for it
PATIENCE = 5  # seconds that a sleeping daemon may keep the threads below it waiting
YIELDS = 1000  # turns after a message for threads that call sleep(0), as Sentry's does between two events
TICK = 0.001  # seconds that a timer counts for at least
ALONE = 1  # seconds that a thread which cannot leave the stack waits for a socket, before it runs the others
MAX_READERS = 8  # threads that give way while their answer is due; more would use up the handler's connections
NEVER = float("inf")

fresh = host.attribute("start.instances") == b"fresh"  # a host that does not say so may send another message
worker = host.attribute("worker") == b"start"  # threads go on between messages; see _worker.py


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

    # For the end of a run.
    name = "a thread"
    place = ""  # where it was started
    own = False  # the author has started it
    timer = False  # it is a threading.Timer
    interval = NEVER  # of that
    new = False  # this run has started it
    busy = False  # this run has started or woken it
    expired = 0  # how many of its timers have, since the handler returned
    timeout = NEVER  # of its wait
    waits_at = ""  # the author's line, if there is one on its stack
    calls: Sequence[int] = ()  # the reads that it waits for
    due = 0.0  # until when it expects their answer
    frame: FrameType | None = None  # while it has left the stack
    keep_alive = False  # a patch knows that it does no work for the job

    def __init__(self) -> None:
        self.ready: Callable[[], object] = lambda: True
        self.sizes: dict[int, int] = {}  # of its buffers, before this run

    def is_done(self) -> bool:
        return self.done

    def join(self, timeout: float | None = None) -> None:
        if exiting and self.daemon and self.ready is no:  # a keep-alive was told to stop, and need not sleep first
            self.deadline = 0
        wait(self.is_done, timeout)

    def is_working(self) -> bool:
        """Reports whether it is in the middle of something, and does not just wait for more to do."""
        return self.timer or (bool(self.waits_at) and (self.ready is no or (self.new and self.deadline < NEVER)))

    def held_work(self) -> str:
        """Describes the work that it has put off since the last call, or returns ""."""
        if self.calls or self.keep_alive:
            return ""
        return _holding.describe(_holding.callers(self.frame), self.sizes, asleep=self.busy and self.ready is no)

    def is_awaited(self, now: float) -> bool:
        """Reports whether the end of the run waits for its timer."""
        if not self.busy or self.calls or self.keep_alive or self.deadline == NEVER:
            return False
        if not self.daemon:
            return self.own or not self.timer or self.timeout <= PATIENCE
        one_shot = not self.expired and self.timeout <= _unfinished.LIBRARY_TIMER
        return max(0, self.deadline - now) <= patience and (one_shot or self.is_working())


stack = [Handle()]  # the main thread first, the one that runs last
waiting: deque[Handle] = deque()  # all others
patience = _unfinished.TIMERS  # what this run has left of it
exiting = False  # the functions of atexit have begun, and no message follows
last_ident = 1


def start(function: Callable[[], object], handle: Handle, daemon: bool) -> int:
    global last_ident
    if len(waiting) >= MOST:
        raise RuntimeError(f"can't start new thread: a handler can have {MOST} at the same time")
    last_ident += 1
    _run.background = True
    place, handle.own = _unfinished.origin()
    handle.place = place or stack[-1].place
    handle.new = handle.busy = bool(Message._current) and (len(stack) == 1 or stack[-1].busy)
    if worker:  # no message waits for a thread, so each must give way while it reads
        function, daemon = _side.inherited(function), True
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
    if thread.state and not thread.calls and thread.ready():
        thread.busy = bool(Message._current)
    elif thread.state and thread.timeout and not thread.calls:
        thread.expired += _unfinished.returned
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


def step_aside(ready: Callable[[], object], timeout: float, now: float) -> bool:
    """Notes what the thread waits for. If it can leave the stack, it returns true when that wait is over."""
    me = stack[-1]
    me.ready, me.deadline = ready, 0 if timeout == 0 else now + timeout
    if len(stack) == 1:
        return False
    me.timeout = timeout
    me.waits_at = _unfinished.origin()[0]
    me.frame = sys._getframe(1)
    left: bool = leave()
    me.frame = None
    return left


def wait(ready: Callable[[], object], timeout: float | None = None, daemons: bool = True) -> bool:
    """Lets other threads run until ready returns true, or for timeout seconds. A negative timeout is none. Without
    `daemons`, their timers only count in the first seconds."""
    if ready():
        return True
    me, now = stack[-1], monotonic()
    timeout = NEVER if timeout is None or timeout < 0 else timeout
    deadline = now + timeout
    if step_aside(ready, timeout, now):
        return bool(ready())
    soon = now + PATIENCE
    while True:
        if not step(now):
            until = min(deadline, next_timer(daemons or next_timer(daemons=True) < soon))
            if readers := due_readers():  # one may have the lock that this thread waits for
                until = min(until, *(thread.due for thread in readers))
            elif _unfinished.returned and me.daemon and is_in_the_way(until - now):
                abandon(me)
            calls = [call for thread in (me, *waiting) for call in thread.calls]
            if not calls:
                check_stack(now, until)
                sleep_alone(max(0, until - now))
            if not calls or not host.wait(milliseconds(until - now), calls):
                now = until  # the clock stands still at the top level of a script
        now = max(now, monotonic())
        if ready() or now >= deadline:
            return bool(ready())


def milliseconds(seconds: float) -> int:
    return -1 if seconds == NEVER else int(min(2**31 - 1, max(0, seconds) * 1000 + 0.999))


def due_readers() -> list[Handle]:
    return [thread for thread in waiting if thread.calls and not thread.keep_alive and thread.due > monotonic()]


def wait_for_bytes(calls: list[int], due: float, timeout: float | None, woken: Callable[[], object]) -> bool:
    """Waits for one of these reads, and gives way. After `due`, the end of a run does not wait for a daemon."""
    def ready() -> object:
        return woken() or host.wait(0, calls)

    me, now = stack[-1], monotonic()
    end = NEVER if timeout is None else now + timeout
    if worker:  # a message may come, and the thread can go on after it
        due = now
    me.calls, me.due = calls, due if me.daemon else NEVER
    try:
        if len(due_readers()) < MAX_READERS and step_aside(ready, end - now, now):
            return bool(ready())
        # The others would run on top of this thread. If one needs its lock, neither can go on.
        alone = due if me.daemon else now + ALONE
        if host.wait(milliseconds(min(alone, end) - now), calls):
            return True
        if end <= alone:
            return False
        if not me.daemon and (len(due_readers()) >= MAX_READERS or may_hold_lock()):
            return bool(host.wait(milliseconds(end - monotonic()), calls))
        return wait(ready, max(0, end - monotonic()))
    finally:
        me.calls = ()


def may_hold_lock() -> bool:
    """A plain lock does not know its owner."""
    return any(lock.locked() if type(lock) is _thread.LockType else lock._is_owned() for lock in _image.locks())


def is_in_the_way(seconds: float) -> bool:
    """Reports whether the end of a run must not wait so long for the daemon on top of the stack."""
    *_, below, me = stack
    if below.deadline > monotonic():
        return False
    return bool(me.calls) or (fresh and me.blocked_others + seconds > (PATIENCE if me.waits_at else patience))


def abandon(thread: Handle) -> None:
    """Ends a daemon that cannot leave the stack, as the end of a program does."""
    if thread.waits_at and (thread.calls or thread.deadline < NEVER):
        _unfinished.dropped(thread.name, thread.place)
    raise SystemExit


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
        "a thread waits where it cannot let the others run: threads in a handler take turns; "
        "see docs/languages/python.md"))
    raise failures[-1]


def sleep(module: object, seconds: float, /) -> None:
    if (waiting or len(stack) > 1) and seconds >= 0:
        wait(no, seconds, daemons=worker or seconds < LONG)
    else:
        sleep_alone(seconds)


def run_ready() -> None:
    """Runs threads until all wait, if only for a timer, and no answer is due."""
    take_turns()
    while readers := due_readers():
        until = min(next_timer(daemons=False), *(min(thread.due, thread.deadline) for thread in readers))
        if not host.wait(milliseconds(until - monotonic()), [call for thread in waiting for call in thread.calls]):
            for thread in waiting:
                if thread.due <= until:
                    thread.due = 0
                if thread.deadline <= until and (thread.calls or not thread.daemon):
                    thread.deadline = 0
        take_turns()


def take_turns() -> None:
    stack[-1].deadline = -NEVER
    for _ in range(YIELDS):
        if not step(0):
            return
    while step(-NEVER):
        pass


def run_due() -> None:
    """Gives a turn to the timers that were set before this run, because one may send what the run has collected. In an
    image all timers are old, so only the short ones count."""
    now = monotonic()
    for thread in waiting:
        due = (thread.timeout <= _unfinished.TIMERS) if fresh else (thread.deadline <= now)
        if due and not thread.busy and not thread.calls:
            thread.deadline = 0
    run_ready()


def finish() -> None:
    """Runs the threads until all that this run has given work to are idle, or daemons with distant timers."""
    global patience
    run_ready()
    while waiting:
        now = monotonic()
        awaited = [thread for thread in waiting if thread.is_awaited(now)]
        if not awaited:
            return
        first = min(awaited, key=lambda thread: thread.deadline)
        left = max(0, first.deadline - now)
        if all(thread.daemon for thread in awaited):
            patience -= max(left, TICK)
            sleep_alone(left)
            first.deadline = 0
        else:
            wait(no, left, daemons=left < LONG)
            step(monotonic())
        run_ready()


def drop() -> None:
    """Names the threads that the run leaves in the middle of their work."""
    global patience
    for thread in waiting:
        if thread.busy and (thread.is_working() or (thread.calls and thread.waits_at)):
            _unfinished.dropped(thread.name + (thread.waits_at and f", which waits at {thread.waits_at}"), thread.place)
        elif (fresh or thread.busy) and (work := thread.held_work()):
            _unfinished.dropped(f"{thread.name}, which {work}", thread.place)
        thread.new = thread.busy = False
        thread.expired = 0
    patience = _unfinished.TIMERS


def warn_of_timers() -> None:
    """Runs after the top level."""
    for thread in waiting:
        thread.held_work()  # what it has now is not the work of a message
        if thread.own and (_unfinished.TIMERS if fresh else 0) < thread.timeout < NEVER:
            host.log(_unfinished.WARN, f"no run waits for the timer of {_unfinished.begun(thread.name, thread.place)}; "
                                       "if it sends what runs collect, send that before the handler returns")


def before_select(loop: Any, timeout: float | None) -> float | None:
    """Runs other threads while an event loop is idle. Returns how long the loop may then wait for the host."""
    if not loop.waiting:
        wait(lambda: loop._ready, timeout, daemons=timeout is None or timeout < LONG)
        return 0
    wait(no, 0)
    if loop._ready or any(thread.ready() for thread in waiting):
        return 0
    reading = loop.reading()
    if stack[-1].daemon and len(reading) == len(loop.waiting):
        due = max(transport.answer_due(awaited=True) for transport in reading)
        wait_for_bytes(list(loop.waiting), due, timeout, lambda: loop._ready)
        return 0
    left = min(NEVER if timeout is None else timeout, max(0, next_timer(daemons=worker) - monotonic()))
    if reads := [call for thread in waiting for call in thread.calls]:  # the loop may depend on such a daemon
        host.wait(milliseconds(left), [*loop.waiting, *reads])
        return 0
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
    threading.get_native_id = threading.get_ident
    threading.Thread.native_id = threading.Thread.ident
    if worker:
        _side.keep_debounced_aside(threading.Timer)

    def start_later(bootstrap: Any, handle: Handle, daemon: bool) -> None:
        """The caller must not wait for the start, because it often holds a lock that the thread needs."""
        thread = bootstrap.__self__
        thread._ident = start(bootstrap, handle, daemon)
        handle.timer = isinstance(thread, threading.Timer)
        if handle.timer and not handle.own and thread.interval == stack[-1].interval:
            handle.busy = False  # a library's keep-alive sets itself again
        handle.interval = thread.interval if handle.timer else NEVER
        handle.name = "a timer" if handle.timer else f"the thread {thread.name}"
        thread._started.set()

    def excepthook(args: Any, show: Any = threading.excepthook) -> None:
        show(args)
        me = stack[-1]
        if isinstance(args.exc_value, Exception):
            _unfinished.failed(me.name, me.place, args.exc_value, fatal=me.own and me.busy and _unfinished.returned)

    def run(self: Any) -> None:
        try:
            if self._target is not None:
                call(self._target, self._args, self._kwargs)
        finally:
            del self._target, self._args, self._kwargs

    vars(threading).update(_ThreadHandle=Handle, _start_joinable_thread=start_later, _allocate_lock=Waiter)
    threading.Thread.run = run
    threading.excepthook = threading.__excepthook__ = excepthook


def adapt_queue(queue: Any) -> None:
    queue.SimpleQueue = queue._PySimpleQueue  # the one in C waits without a lock


# A method, because it must not become one if a class keeps it.
vars(sys.modules["time"])["sleep"] = MethodType(sleep, sys.modules["time"])
vars(_thread).update(start_new_thread=start_new_thread, start_new=start_new_thread)

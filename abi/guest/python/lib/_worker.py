"""With instances = "worker", threads, tasks and connections outlast a message. ABI.md describes the phases."""

import os
import sys
from collections.abc import Callable
from time import monotonic
from typing import Any

import _ending
import _guesthand as host
import _threads
from guesthand import _run, _side, _unfinished

BELL = 3  # the descriptor that becomes readable when the host wants the instance back
MAX_HOLD = 1.0  # seconds that background statements wait for the end of one message's transaction
MAX_STOP = 19.5  # seconds for the hooks of a stop; the host allows 20, and the log must still be flushed
MAX_JOIN = 10.0  # seconds that a stop waits for threads before the functions of atexit


class Worker:
    handle: Callable[..., Any]

    def __init__(self, load: Callable[[], Callable[..., Any]]) -> None:
        self.load = load
        self.excepthook = sys.excepthook
        self.used = False  # the message has used its transaction
        self.hold_ends = 0.0
        self.threads = 0  # how many there were after the previous message
        _side.before_statement = self.hold_back
        tell_sides()

    def run(self) -> int:
        """Serves a call of the host."""
        phase, outcome = host.attribute("worker"), 0
        if phase == b"idle":
            idle()
        elif phase == b"start":  # the script is imported only here, because the interpreter's start has no clock
            self.handle = self.load()
        elif phase == b"stop":
            stop()
        else:
            outcome = self.serve(transaction=phase == b"transaction")
        for error in _unfinished.failures:
            host.log(_unfinished.WARN, _run.describe(_run.chain(error)))
        _unfinished.failures.clear()
        sys.stdout.flush()
        return outcome

    def serve(self, transaction: bool) -> int:
        self.used, self.hold_ends = False, 0.0
        _side.begin(transaction)
        try:
            return int(_run.run(self.handle, self.finish))
        finally:
            _side.end()
            _unfinished.steps.clear()
            _unfinished.refused.clear()
            _unfinished.returned = False
            for thread in _threads.waiting:
                thread.new = thread.busy = False
            self.count_threads()

    def count_threads(self) -> None:
        """Asks for a new instance before the threads that messages leave behind reach their limit."""
        count = len(_threads.waiting)
        growth = count - self.threads
        self.threads = count
        if growth > 0 and count + growth > _threads.MOST * 7 // 8:
            host.call_start("run_worn", "", f"it has {count} of {_threads.MOST} threads", 0)

    def finish(self, error: BaseException | None) -> None:
        if error is None:
            _ending.take_steps(run_own_threads)
            _ending.check()
            return
        _side.fail()
        _unfinished.failures.clear()
        try:
            _ending.show(error, hooked=sys.excepthook is not self.excepthook, durable=False)
            _ending.take_steps(run_own_threads)
        except Exception as e:
            host.log(_unfinished.WARN, f"sys.excepthook or other work after the handler's error failed: {e!r}")

    def hold_back(self) -> None:
        """The whole instance stands still during a statement, so one of background work must not meet a lock of the
        message. A thread waits for the message's end, unless the message may be waiting for it."""
        message, main = _side.message, _threads.stack[0]
        if _side.owns():
            self.used = True
        elif self.used and len(_threads.stack) > 1:
            self.hold_ends = self.hold_ends or monotonic() + MAX_HOLD
            if (left := self.hold_ends - monotonic()) > 0:
                _threads.wait(lambda: _side.message is not message or main.ready is not _threads.no, left)


def tell_sides() -> None:
    """Lets the host know whose a call is, so that a refusal of background work does not fail a message."""

    def telling(call: Callable[..., object], only: tuple[str, ...] = ()) -> Callable[..., object]:
        def told(*args: Any) -> object:
            if not only or os.fsdecode(args[0]).startswith(only):  # a name may be bytes
                _side.tell()
            return call(*args)

        return told

    calls = vars(host)
    for name in ("http_start", "kv_get", "kv_put", "kv_create", "kv_delete"):
        calls[name] = telling(calls[name])
    calls["call_start"] = telling(calls["call_start"], ("kv_", "cohort_", "message_send", "run_refused", "tcp_connect"))


def run_own_threads() -> None:
    """What a message has started belongs to its transaction, as far as it gets without a wait."""
    if any(thread.new and not thread.state for thread in _threads.waiting):
        _threads.run_ready()


def idle() -> None:
    # Under steady load the bell rings at once, and timers must still get their turn.
    now = monotonic()
    for thread in _threads.waiting:
        if thread.deadline <= now:
            thread.deadline = 0
    _threads.run_ready()
    if loops := sys.modules.get("guesthand._loop"):
        loops.loop.run_until_complete(loops.loop.response(BELL))
        return
    main = _threads.stack[0]
    main.calls = [BELL]
    try:
        _threads.wait(lambda: host.wait(0, [BELL]))
    finally:
        main.calls = ()


def open_tasks() -> set[Any]:
    """Returns the tasks on the loop that serves messages."""
    loops = sys.modules.get("guesthand._loop")
    tasks = sys.modules["asyncio"].all_tasks(loops.loop) if loops else ()
    return set(tasks)


def non_daemons() -> list[_threads.Handle]:
    """Returns the threads that CPython joins at its exit. A timer may be a heartbeat, and has had its turn."""
    threading = sys.modules.get("threading")
    handles = [thread._handle for thread in threading.enumerate() if not thread.daemon] if threading else []
    return [thread for thread in _threads.waiting if thread in handles and not thread.timer]


def is_at_work(thread: _threads.Handle) -> bool:
    """Is false for a thread that has ended, or that only waits for more work."""
    pauses = thread.timer or thread.ready is _threads.no or (thread.waits_at and thread.deadline < _threads.NEVER)
    return not thread.done and bool(pauses or thread.calls or thread.ready())


def join(threads: list[_threads.Handle], timeout: float) -> None:
    """Waits for the threads that can go on within the timeout, and warns of those that are still at work."""
    end = monotonic() + timeout

    def can_go_on(thread: _threads.Handle) -> bool:
        return is_at_work(thread) and bool(thread.calls or thread.deadline < end or thread.ready())

    _threads.wait(lambda: not any(map(can_go_on, threads)), max(0, timeout))
    for thread in filter(is_at_work, threads):
        _unfinished.dropped(thread.name, thread.place)


def stop() -> None:
    _threads.exiting = True
    end = monotonic() + MAX_STOP
    threads = set(_threads.waiting)
    tasks = open_tasks()
    signal = sys.modules.get("signal")
    if signal and callable(handler := signal.getsignal(signal.SIGTERM)):
        try:
            handler(signal.SIGTERM, None)
        except (SystemExit, KeyboardInterrupt):
            pass  # the rest of the exit follows
        except Exception as e:
            _unfinished.failed("the handler of SIGTERM", "", e, fatal=False)
        join(non_daemons(), MAX_JOIN)
    if signals := sys.modules.get("celery.signals"):
        signals.worker_process_shutdown.send(None, pid=os.getpid(), exitcode=0)
        signals.worker_shutdown.send(None)
    _ending.run_exits()
    begun = [thread for thread in _threads.waiting if thread not in threads and (thread.own or thread in non_daemons())]
    if unfinished := open_tasks() - tasks:
        waiting = sys.modules["asyncio"].wait(unfinished, timeout=max(0, end - monotonic()))
        _, late = sys.modules["guesthand._loop"].loop.run_until_complete(waiting)
        for task in late:
            _unfinished.dropped(task.get_name(), getattr(task, "begun_at", ""))
    join(begun, end - monotonic())
    if logging := sys.modules.get("logging"):
        _ending.flush_handlers(logging)

"""Finishes the tasks and timers that are left in an event loop, and names those that it drops."""

from __future__ import annotations

import asyncio
import sys
from time import monotonic
from typing import Any

from . import _holding, _side, _unfinished

STRAGGLERS = 2.0  # seconds that a failed transaction waits for the rest of its tasks
MAX_TURNS = 10_000  # in a row without a call of the host, for tasks that only call sleep(0)


def is_own(task: Any) -> bool:
    """Loop.create_task gives a place to the author's tasks."""
    return hasattr(task, "begun_at")


def own_timers(loop: Any) -> list[Any]:
    return [timer for timer in loop._scheduled if not timer.cancelled() and timer in loop.timers]


class Ending:
    """Decides before each wait of a loop whether anything is left that is worth it."""

    def __init__(self, loop: Any) -> None:
        self.loop = loop
        self.tasks: list[Any] = list(filter(is_own, asyncio.all_tasks(loop)))  # the loop adds later ones
        self.patience = _unfinished.TIMERS
        self.turns = 0
        soon = monotonic() + _unfinished.LIBRARY_TIMER
        self.last_timer = max((timer.when() for timer in loop._scheduled if timer.when() <= soon), default=0)

    def select(self, timeout: float | None) -> Any:
        reading = self.loop.reading()
        if len(self.loop.waiting) > len(reading):  # a request, a write or a new connection
            self.turns = 0
            return self.loop.poll(timeout)
        if timeout == 0:
            self.turns += 1
            return self.loop.poll(0) if self.turns < MAX_TURNS else self.stop()
        own = bool(own_timers(self.loop)) or not all(task.done() or is_idle(task) for task in self.tasks)
        now = monotonic()
        answer = max((transport.answer_due(own) for transport in reading), default=0) - now
        if answer > 0:
            self.turns = 0
            return self.loop.poll(min(answer, timeout or answer))
        if timeout and timeout <= self.patience and (own or self.loop._scheduled[0].when() <= self.last_timer):
            ready = self.loop.poll(timeout)
            self.patience -= min(timeout, monotonic() - now)
            return ready
        if own and "_threads" in sys.modules:  # a task may wait for one
            sys.modules["_threads"].finish()
        return [] if self.loop._ready else self.stop()

    def stop(self) -> list[int]:
        self.loop.stop()
        return []


def finish(loop: Any) -> None:
    """Runs the loop until it has only idle connections and distant or repeating timers."""
    cancel(loop, [task for task in asyncio.all_tasks(loop) if hasattr(task, "raced")])
    returned, _unfinished.returned = _unfinished.returned, True
    loop.ending = ending = Ending(loop)
    try:
        loop.run_forever()
    finally:
        loop.ending = None
        _unfinished.returned = returned
    for task in ending.tasks:
        if task._log_traceback:  # nobody has asked for its error
            raise Exception(_unfinished.FAILED + _unfinished.begun(*describe(task))) from task.exception()


def run_in_worker(loop: Any, coroutine: Any) -> Any:
    """After gather has failed, its other tasks go on. Their writes must be rolled back with the message's."""
    try:
        return loop.run_until_complete(coroutine)
    except Exception:
        tasks: list[Any] = [task for task in asyncio.all_tasks(loop) if is_own(task) and not is_idle(task)]
        tasks = [task for task in tasks if task.get_context().get(_side.owner) is _side.message]
        if tasks and _side.transaction:
            loop.run_until_complete(asyncio.wait(tasks, timeout=STRAGGLERS))
        raise


def describe(task: Any) -> tuple[str, str]:
    return "the task " + getattr(task.get_coro(), "__qualname__", task.get_name()), getattr(task, "begun_at", "")


def is_idle(task: Any) -> bool:
    """Reports whether a task is a worker with an empty queue."""
    inner = task.get_coro()
    while hasattr(getattr(inner, "cr_await", None), "cr_code"):
        inner = inner.cr_await
    return getattr(inner, "cr_code", None) is asyncio.Queue.get.__code__


def report(tasks: Any) -> None:
    for task in tasks:
        if getattr(task, "cancelling", int)():
            continue
        name, place = describe(task)
        if is_own(task) and not is_idle(task):
            _unfinished.dropped(name, place)
        elif work := held_work(task):
            _unfinished.dropped(f"{name}, which {work}", place)


def held_work(task: Any) -> str:
    """Describes the work that a task has put off while it sleeps or waits for more, or returns ""."""
    frames = list(_holding.awaiters(task.get_coro()))[::-1]
    if not frames or frames[0].f_globals.get("__name__") not in ("asyncio.tasks", "asyncio.queues", "asyncio.locks"):
        return ""
    return _holding.describe(frames, {}, asleep=frames[0].f_code is asyncio.sleep.__code__)


def cancel(loop: Any, tasks: Any) -> None:
    report(tasks)
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))


def drop_timers(loop: Any) -> None:
    for timer in own_timers(loop):
        _unfinished.dropped("a timer", loop.timers[timer])
        timer.cancel()
    for timer in loop._scheduled:
        owner = getattr(timer._callback, "__self__", None)
        if work := _holding.grown([("its object", owner)], {}):
            _unfinished.dropped(f"a timer of {type(owner).__name__}, which {work}", "")


def flush(loop: Any) -> None:
    """Sends what was written, as an operating system does when a loop has stopped."""
    if sending := [task for transport in loop.transports for task in transport.sending()]:
        loop.run_until_complete(asyncio.gather(*sending, return_exceptions=True))


def adapt(module: Any) -> None:
    """Notes the tasks that the handler gives up on purpose: the losers of a race, and what asyncio.run leaves."""
    wait, cancel_all = module.tasks._wait, module.runners._cancel_all_tasks

    async def race(tasks: Any, timeout: float | None, return_when: str, loop: Any) -> Any:
        done, pending = await wait(tasks, timeout, return_when, loop)
        for task in pending if return_when == asyncio.FIRST_COMPLETED else ():
            task.raced = True
        return done, pending

    class AsCompleted(module.tasks._AsCompletedIterator):  # type: ignore[misc]
        def __init__(self, *args: Any) -> None:
            super().__init__(*args)
            for task in self._todo:
                task.raced = True

    def end_run(loop: Any) -> None:
        if hasattr(loop, "transports"):
            flush(loop)
            report(asyncio.all_tasks(loop))
        cancel_all(loop)

    vars(module.tasks).update(_wait=race, _AsCompletedIterator=AsCompleted)
    module.runners._cancel_all_tasks = end_run

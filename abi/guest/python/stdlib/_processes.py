"""multiprocessing where there is only one process: its locks, queues and pool of threads work, and starting a process
is an error."""

import queue
import threading
from typing import Any

from _refusals import worker_process as refuse


class Queue(queue.Queue[Any]):
    def close(self) -> None:
        """There is no pipe to close, and no thread that feeds it."""

    join_thread = cancel_join_thread = close


def adapt_context(context: Any) -> None:
    base = context.BaseContext
    for name in "Lock", "RLock", "Condition", "Semaphore", "BoundedSemaphore", "Event", "Barrier":
        setattr(base, name, staticmethod(getattr(threading, name)))
    base.Queue = base.JoinableQueue = Queue
    base.SimpleQueue = queue.SimpleQueue
    base.cpu_count = lambda self: 1
    base.Pool = base.Manager = base.Pipe = context.process.BaseProcess.start = refuse


def adapt_executor(module: Any) -> None:
    module.ProcessPoolExecutor.__init__ = refuse


def adapt_pool(pool: Any) -> None:
    """Two threads that manage a ThreadPool wait in ways that do not work here."""
    handle_tasks = pool.Pool._handle_tasks

    def watch_workers(cache: Any, tasks: Any, *more: Any) -> None:
        me: Any = threading.current_thread()
        changes = more[-1]
        while me._state == pool.RUN or cache and me._state != pool.TERMINATE:
            changes.get()
        tasks.put(None)

    def hand_out(tasks: Any, put: Any, *more: Any) -> None:
        while batch := tasks.get():
            calls, set_length = batch
            count = 0
            for call in calls:
                put(call)
                count += 1
            if set_length:
                set_length(count)
        tasks.put(None)
        handle_tasks(tasks, put, *more)  # finds the end at once, and stops the workers

    pool.Pool._handle_workers, pool.Pool._handle_tasks = staticmethod(watch_workers), staticmethod(hand_out)
    pool.ThreadPool._get_sentinels = lambda self: []

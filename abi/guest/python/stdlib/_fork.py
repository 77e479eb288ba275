"""Lets each run look like the child of a fork. Celery forks after its imports, so libraries are prepared for that: they
renew their ids when the process id changes, or in a hook."""

import _thread
import gc
import os
import sys
from collections.abc import Callable
from types import MethodType
from typing import Any

import _guesthand as host
import _threads
from guesthand._unfinished import WARN

Hook = Callable[[], object]

PIDS = range(300, 2**22 - 1)  # as on Linux; the start has a smaller one

befores: list[tuple[Hook, str]] = []
in_child: list[tuple[Hook, str]] = []  # each with the module that has registered it
drawers: set[str] = set()  # the modules that have drawn random numbers during the start
pid = os.getpid()
due = host.attribute("start.instances") != b"worker"  # a worker has started for itself


def register_at_fork(*, before: Hook | None = None, after_in_parent: Hook | None = None,
                     after_in_child: Hook | None = None) -> None:
    given = [hook for hook in (before, after_in_parent, after_in_child) if hook is not None]
    if not given or not all(map(callable, given)):
        raise TypeError("register_at_fork needs at least one argument, and each must be callable")
    caller = str(sys._getframe(1).f_globals.get("__name__"))
    if caller.partition(".")[0] in sys.stdlib_module_names:  # it would forget its threads, which live on here
        return
    if before:
        befores.insert(0, (before, caller))
    if after_in_child:
        in_child.append((after_in_child, caller))


def fork() -> None:
    global pid
    for hook in befores:
        call(*hook)
    new = PIDS[hash(host.attribute("id")) % len(PIDS)]  # a draw would shift the random numbers of stored runs
    if host.attribute("warming") == b"1":  # so that a message has the same id with a warm image as without
        pid += 1
    else:
        pid = new + 1 if new == pid else new
    last = _threads.last_ident
    for hook in in_child[:]:
        call(*hook)
    if _threads.last_ident != last and "threading" in sys.modules:
        end_replaced(sys.modules["threading"], last)


def call(hook: Hook, module: str) -> None:
    try:
        hook()
    except Exception as e:
        text = f"the hook that {module} has given to os.register_at_fork has failed"
        if module in drawers:
            raise RuntimeError(text + ", so its random numbers might repeat") from e
        host.log(WARN, f"{text}: {e!r}")  # CPython goes on too


def end_replaced(threading: Any, last: int) -> None:
    """A real fork ends all threads. Here only those end that a hook has started again, or both would do the work."""
    def work(thread: Any) -> object:
        return getattr(thread, "_target", None) or type(thread)

    threads = threading.enumerate()
    again = [work(thread) for thread in threads if thread.ident > last]
    for thread in threads:
        handle = thread._handle
        if thread.ident > last:
            handle.new = handle.busy = False  # it is not the work of the message
        elif work(thread) in again and handle in _threads.waiting:
            _threads.waiting.remove(handle)
            handle.done = True
            threading._active.pop(thread.ident, None)


def unlock(lock: Any) -> None:
    if isinstance(lock, _thread.LockType):
        if lock.locked():
            lock.release()
    elif lock._is_owned():
        lock._release_save()


# Code that finds register_at_fork also expects this method. The types are in C, so setattr refuses it.
for kind in _thread.LockType, vars(_thread)["RLock"]:
    gc.get_referents(vars(kind))[0]["_at_fork_reinit"] = unlock
# A method, because it must not become one if a class keeps it.
vars(os).update(register_at_fork=register_at_fork, getpid=MethodType(lambda module: pid, os))

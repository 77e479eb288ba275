"""Makes the memory cheap to restore. The host restores each page that a message writes, and Python writes to an object
whenever it counts a reference or collects garbage."""

import _thread
import gc
from _weakref import ref
from collections.abc import Callable
from typing import Any

LOCKS = _thread.LockType, vars(_thread)["RLock"]

frozen_locks: list[Callable[[], Any]] = []


def settle() -> None:
    """Runs before the host takes an image. It may run again later."""
    gc.collect()
    objects = gc.get_objects()
    frozen_locks.extend([ref(o) for o in objects if type(o) in LOCKS])
    del objects
    gc.freeze()  # collections leave alone what all messages share


def locks() -> list[Any]:
    """Returns all locks. The collector does not list what it has frozen."""
    return [o for o in (*gc.get_objects(), *(lock() for lock in frozen_locks)) if type(o) in LOCKS]

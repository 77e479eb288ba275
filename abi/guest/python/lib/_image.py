"""Makes the memory cheap to restore. The host restores each page that a message writes, and Python writes to an object
whenever it counts a reference or collects garbage."""

import _thread
import gc
import types
from _weakref import getweakrefcount, ref
from collections.abc import Callable
from typing import Any

import _guesthand as host

MAX_GAPS = 2 << 20  # bytes that are given up, so that a message's objects lie close together
KEPT = (type, property, classmethod, staticmethod, types.MethodDescriptorType, types.WrapperDescriptorType,
        types.GetSetDescriptorType, types.MemberDescriptorType, types.ClassMethodDescriptorType)
LOCKS = _thread.LockType, vars(_thread)["RLock"]

frozen_locks: list[Callable[[], Any]] = []


def settle() -> None:
    """Runs before the host takes an image. It may run again later."""
    gc.collect()
    objects = gc.get_objects()
    frozen_locks.extend([ref(o) for o in objects if type(o) in LOCKS])
    host.make_immortal(definitions(objects), objects)
    del objects
    gc.freeze()  # collections leave alone what all messages share
    host.fill_gaps(MAX_GAPS)


def definitions(objects: list[Any]) -> list[Any]:
    """Returns the classes, functions and globals, whose end nobody waits for. Instances, containers and closures stay
    mortal, so that __del__ and weak references work, and an instance with a long life gets their memory back."""
    found = []
    for o in objects:
        kind = type(o)
        if kind is types.FunctionType:
            if "<" not in o.__code__.co_qualname and not getweakrefcount(o):
                found.append(o)
        elif kind is types.ModuleType:
            found += o, vars(o)
        elif kind is types.BuiltinFunctionType:
            if type(o.__self__) is types.ModuleType:
                found.append(o)
        elif issubclass(kind, KEPT):
            found.append(o)
    return found


def locks() -> list[Any]:
    """Returns all locks. The collector does not list what it has frozen."""
    return [o for o in (*gc.get_objects(), *(lock() for lock in frozen_locks)) if type(o) in LOCKS]

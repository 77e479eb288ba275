"""Tells a thread or task that has put off the job's work from one that keeps a connection alive. It is a guess, so it
only decides about a warning."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterable, Iterator
from types import FrameType, FunctionType, GetSetDescriptorType, ModuleType
from typing import Any

from ._unfinished import _RUNTIME

BUFFERS = list, deque, bytearray
TABLES = dict, set  # they often have settings, so they count only if they have grown
QUEUES = {"queue", "asyncio.queues"}


def callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame:
        yield frame
        frame = frame.f_back


def awaiters(coroutine: Any) -> Iterator[FrameType]:
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await


def is_runtime(module: object) -> bool:
    return str(module).partition(".")[0] in _RUNTIME or str(module).startswith("_")


def describe(stack: Iterable[FrameType], sizes: dict[int, int], asleep: bool) -> str:
    """Returns what the code on a stack has left to do, or "". It updates the sizes, which are by a buffer's id."""
    frames = [frame for frame in stack if not is_runtime(frame.f_globals.get("__name__"))]
    if asleep and frames and not any(map(is_in_loop, frames)):
        return f"sleeps at {frames[0].f_code.co_filename}:{frames[0].f_lineno}"
    return grown([variable for frame in frames for variable in variables(frame)], sizes)


def variables(frame: FrameType) -> Iterator[tuple[str, Any]]:
    """Yields what a function can see, and the globals of the functions beside it that it calls."""
    yield from frame.f_locals.items()
    shared = frame.f_globals
    for name in frame.f_code.co_names:
        value = shared.get(name)
        yield name, value
        if type(value) is FunctionType and value.__globals__ is shared:
            yield from ((inner, shared.get(inner)) for inner in value.__code__.co_names)


def grown(named: Iterable[tuple[str, Any]], sizes: dict[int, int]) -> str:
    """Names a buffer among these variables that is fuller than before, or returns ""."""
    before = sizes.copy()
    sizes.clear()
    found = ""
    for name, buffer in buffers(named, nested=False):
        size = sizes[id(buffer)] = len(buffer)
        if size > before.get(id(buffer), 0 if isinstance(buffer, BUFFERS) else size):
            found = found or f"may not have sent what is in {name}"
    return found


def buffers(named: Iterable[tuple[str, Any]], nested: bool) -> Iterator[tuple[str, Any]]:
    for name, value in named:
        kind = type(value)  # isinstance would wake lazy objects
        if kind in BUFFERS or kind in TABLES or (kind.__module__ == "collections" and issubclass(kind, dict)):
            yield name, value
        elif kind.__module__ in QUEUES:
            yield from ((name, items) for key, items in vars(value).items() if key in ("queue", "_queue"))
        elif not nested and not is_runtime(kind.__module__) and not issubclass(kind, (type, ModuleType)):
            yield from buffers(attributes(value), nested=True)


def attributes(value: Any) -> Any:
    """Runs no code of the object, which may be a proxy."""
    for kind in type(value).__mro__:
        descriptor = vars(kind).get("__dict__")
        if type(descriptor) is GetSetDescriptorType:
            return descriptor.__get__(value).items()
    return ()


def is_in_loop(frame: FrameType) -> bool:
    if "_guesthand" not in sys.builtin_module_names:  # the tests of a handler run on any version of Python
        return True
    from _bytecode import loops
    return any(frame.f_lasti in loop for loop in loops(frame.f_code))

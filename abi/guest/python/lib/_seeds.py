"""A library in Rust or C draws the seeds of its hash tables once. All messages may share them, like Python's own.
Without that, the handler would lose its image. Never share around making or using a key."""

import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import _guesthand as host
from _packages import Execute


def shared(function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Any:
    """While the instance starts, what the function draws may be the same for all messages."""
    before = host.share(True)
    try:
        return function(*arguments, **named)
    finally:
        host.share(before)


def seeding(library: str) -> Callable[[ModuleType, Execute], None]:
    """Returns the adapter for a package whose library draws its seeds when it is imported."""
    def adapter(module: ModuleType, execute: Execute) -> None:
        if library in sys.builtin_module_names:  # else the package is a stub, or was refused
            shared(__import__, library)
        execute(module)

    return adapter

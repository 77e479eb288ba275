"""Lets a handler import billiard, and keep its image."""

import os
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from _packages import Execute


def without_process_key(module: ModuleType, execute: Execute) -> None:
    """billiard, which kombu imports, draws a key for child processes. A handler has none, and random numbers during the
    start would cost it its image."""
    urandom = os.urandom
    vars(os)["urandom"] = bytes
    try:
        execute(module)
    finally:
        vars(os)["urandom"] = urandom


def pretending(names: dict[str, Any], name: str, value: Any) -> Callable[[ModuleType, Execute], None]:
    """billiard insists on importing some names that it only uses for child processes."""
    def adapter(module: ModuleType, execute: Execute) -> None:
        names.setdefault(name, value)
        try:
            execute(module)
        finally:
            if names[name] is value:
                del names[name]
    return adapter


adapters = {
    "billiard._ext": pretending(sys.modules, "_billiard", ModuleType("_billiard")),
    "billiard.pool": pretending(vars(os), "kill", None),
    "billiard.process": without_process_key,
    "billiard.util": pretending(sys.modules, "cffi", ModuleType("cffi")),
}

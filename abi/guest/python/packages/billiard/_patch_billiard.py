"""Lets a handler import billiard, and keep its image."""

import os
import sys
from types import ModuleType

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


def without_machine_code(module: ModuleType, execute: Execute) -> None:
    """It insists on cffi or ctypes, but only uses them in child processes."""
    empty = ModuleType("cffi")
    sys.modules.setdefault("cffi", empty)
    try:
        execute(module)
    finally:
        if sys.modules["cffi"] is empty:
            del sys.modules["cffi"]


adapters = {"billiard.process": without_process_key, "billiard.util": without_machine_code}

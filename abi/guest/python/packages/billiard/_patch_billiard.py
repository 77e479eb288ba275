"""Keeps the image of a handler that imports billiard."""

import os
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


adapters = {"billiard.process": without_process_key}

"""Puts _libpq below psycopg."""

import os
import sys
from collections.abc import Generator
from types import ModuleType
from typing import Any

from _packages import Execute


def without_ctypes(module: ModuleType, execute: Execute) -> None:
    """The module imports ctypes only to find libpq. Other packages must still see that there is no ctypes."""
    names = [name for name in ("ctypes", "ctypes.util") if name not in sys.modules]
    sys.modules.update({name: ModuleType(name) for name in names})
    try:
        execute(module)
    finally:
        for name in names:
            del sys.modules[name]


def libpq(module: ModuleType, execute: Execute) -> None:
    import _libpq
    vars(module).update({name: getattr(_libpq, name) for name in _libpq.__all__})
    os.environ.setdefault("HOME", "/")  # Connection.info.dsn fails without it


def waiting(module: ModuleType, execute: Execute) -> None:
    from _libpq.waiting import wait, wait_async
    execute(module)
    vars(module).update(wait=wait, wait_conn=wait, wait_async=wait_async, wait_conn_async=wait_async)


def generators(module: ModuleType, execute: Execute) -> None:
    """psycopg polls for each result of a statement, but here all arrive at once."""
    execute(module)

    def run(pgconn: Any) -> Generator[int, int, Any]:
        return pgconn.take_results() or (yield from module.fetch_many(pgconn))

    vars(module)["execute"] = run


adapters = {
    "psycopg.pq.misc": without_ctypes,
    "psycopg.pq.pq_ctypes": libpq,
    "psycopg.generators": generators,
    "psycopg.waiting": waiting,
}

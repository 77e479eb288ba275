"""Keeps pymongo's monitors from delaying a run. A version without these private parts is only slower."""

from types import ModuleType
from typing import Any

import _ending
import _threads
from _packages import Execute


def as_on_lambda(module: ModuleType, execute: Execute) -> None:
    """There, too, the program stands still between messages."""
    execute(module)
    vars(module)["_is_faas"] = lambda: True


def executor(module: ModuleType, execute: Execute) -> None:
    execute(module)
    _ending.needless.add("pymongo")  # its function for atexit only stops the monitors
    run: Any = getattr(vars(module).get("PeriodicExecutor"), "_run", None)

    def monitor(self: Any) -> None:
        _threads.stack[-1].keep_alive = True
        run(self)

    if run:
        module.PeriodicExecutor._run = monitor


adapters = {"pymongo.pool_options": as_on_lambda, "pymongo.pool": as_on_lambda, "pymongo.periodic_executor": executor}

"""Connects Celery's tasks to the host's messages. `installed` does so for the real Celery. The other modules also serve
the stand-in, which a project gets if it has no Celery installed."""

from importlib import import_module
from typing import Any

import guesthand

NEEDS_CELERY = "install Celery 5.3 or later, and build again"
# These can fail a build, so what the script sets has the last word. Celery prefers a name with the prefix.
OVERRIDABLE = "result_backend", "task_ignore_result", "task_serializer"


class NotSupported(guesthand.Permanent):
    """A part of Celery that handlers do not have. autoretry_for does not retry it. Unless it is `catchable`, the host
    fails the run even if the task catches it, because under Celery that work would have been done."""

    def __init__(self, what: str, instead: str, catchable: bool = False) -> None:
        super().__init__(f"{what} is not supported: {instead}")
        if not catchable:
            guesthand._host.call_start("run_refused", "limit", str(self), 0)


def named(name: Any) -> Any:
    """Returns what "module", "module:name" or "module.name" stands for. Anything but text stands for itself."""
    if not isinstance(name, str):
        return name
    name = name.replace(":", ".")
    module, _, member = name.rpartition(".")
    if module and hasattr(import_module(module), member):
        return getattr(import_module(module), member)
    return import_module(name)


def given(**options: Any) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value is not None}

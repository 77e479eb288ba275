"""Finds the handler of a script that was written for AWS Lambda or Celery."""

import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from guesthand import Message

Handle = Callable[[Message], Any]


def find(script: ModuleType) -> Handle | None:
    """Returns what runs the script's messages, or None. A task may have any name, also `handle`."""
    celery = sys.modules.get("celery._task")
    for name in "handle", "lambda_handler", "handler":
        function: Handle | None = getattr(script, name, None)
        if callable(function) and not (celery and isinstance(function, celery.Task)):
            return function if name == "handle" else for_lambda(script, name)
    if celery:
        from celery._worker import start
        return start()
    return None


def for_lambda(script: ModuleType, name: str) -> Handle:
    from _lambda import adapt
    function = getattr(script, name, None)
    if not callable(function):
        raise Exception(f"the script has no function {name}")
    code = getattr(function, "__code__", None)
    if code and code.co_argcount < 2 and not code.co_flags & 4:  # it has no *args
        raise Exception(f"the script has no function handle(message), and {name} does not take (event, context)")
    return adapt(function)

"""Finds the handler of a script that was written for AWS Lambda or Celery."""

import sys
from collections.abc import Callable
from types import CodeType, FunctionType, ModuleType
from typing import Any

from guesthand import Message

Handle = Callable[[Message], Any]


def find(script: ModuleType) -> Handle | None:
    """Returns what runs the script's messages, or None. A task may have any name, also `handle`."""
    celery = celery_worker()
    found: dict[str, Any] = {name: getattr(script, name, None) for name in ("handle", "lambda_handler", "handler")}
    found = {name: f for name, f in found.items() if callable(f) and not (celery and celery.is_task(f))}
    own: Handle | None = found.pop("handle", None)
    if celery and (code := code_of(found.get("handler"))) and not any("event" in n for n in code.co_varnames[:1]):
        del found["handler"]  # beside tasks, it is a signal's receiver or a helper
    other = next(iter(found), None)
    if own and (takes_message(own) or not (other or celery)):
        if other and (code := code_of(found[other])) and "handle" in code.co_names:
            sys.stderr.write(f"handle gets the messages, although {other} calls it; "
                             f"for AWS Lambda, build with --handler {other}\n")
        if script.__name__ != "_entry":  # build writes that script, and its handle is a result of this function
            warn_of_tasks(celery, "handle")
        return own
    if other:
        warn_of_tasks(celery, other)
        return for_lambda(script, other)
    if celery:
        handle: Handle = celery.start(script)
        return handle
    return None


def celery_worker() -> ModuleType | None:
    """Returns what runs the tasks of the stand-in or of the installed Celery, if the script has imported one."""
    for imported, worker in ("celery._app", "celery._worker"), ("celery.app.base", "_celery.installed.worker"):
        if imported in sys.modules:
            return __import__(worker, fromlist=["start"])
    return None


def warn_of_tasks(celery: ModuleType | None, function: str) -> None:
    if celery and celery.has_tasks():
        __import__("logging").warning("the function %s gets all messages, and none goes to a task of Celery; "
                                      "if it is only a helper, give it another name", function)


def code_of(function: Any) -> CodeType | None:
    """Returns the code below a function's decorators."""
    if not isinstance(function, FunctionType):
        return None
    return code_of(getattr(function, "__wrapped__", None)) or function.__code__


def takes_message(function: Any) -> bool:
    """A function that needs several arguments is only a helper."""
    return (not isinstance(function, FunctionType)
            or function.__code__.co_argcount - len(function.__defaults__ or ()) <= 1)


def for_lambda(script: ModuleType, name: str) -> Handle:
    from _lambda import adapt
    function = getattr(script, name, None)
    if not callable(function):
        raise Exception(f"the script has no function {name}")
    code = getattr(function, "__code__", None)
    if code and code.co_argcount < 2 and not code.co_flags & 4:  # it has no *args
        raise Exception(f"the script has no function handle(message), and {name} does not take (event, context)")
    return adapt(function)

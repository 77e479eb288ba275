"""Signatures and groups. Both only send messages; what needs a task's result is refused."""

from collections.abc import Iterable
from typing import Any, NoReturn

from .exceptions import NotSupported
from .result import AsyncResult, GroupResult
from .utils import uuid

INSTEAD = "let each task call .delay() for the next, or write the steps in one durable handler"


def chain(*args: Any, **kwargs: Any) -> NoReturn:
    raise NotSupported("a chain", INSTEAD)


def chord(*args: Any, **kwargs: Any) -> NoReturn:
    raise NotSupported("a chord", INSTEAD)


class Signature(dict[str, Any]):
    """A call of a task. It is a dict, so that it can be another task's argument."""

    def __init__(self, task: Any, args: Any = None, kwargs: Any = None, options: Any = None, immutable: bool = False,
                 app: Any = None, **more: Any) -> None:
        if isinstance(task, dict):
            super().__init__(task)
            if task.get("subtask_type"):
                raise NotSupported(f"a {task['subtask_type']} as an argument", INSTEAD)
        else:
            super().__init__(task=getattr(task, "name", task), args=tuple(args or ()), kwargs=kwargs or {},
                             options={**(options or {}), **more}, immutable=immutable)

    def set(self, **options: Any) -> "Signature":
        self["immutable"] = options.pop("immutable", self["immutable"])
        self["options"].update(options)
        return self

    def delay(self, /, *args: Any, **kwargs: Any) -> AsyncResult:
        return self.apply_async(args, kwargs)

    def apply_async(self, args: Any = None, kwargs: Any = None, **options: Any) -> AsyncResult:
        from ._app import Celery
        if self["immutable"]:
            args = kwargs = None
        return Celery.current.send_task(self["task"], (*(args or ()), *self["args"]),
                                        {**self["kwargs"], **(kwargs or {})}, **{**self["options"], **options})

    def __or__(self, other: Any) -> NoReturn:
        chain()

    link = link_error = on_error = chain


signature = subtask = Signature


class group:
    def __init__(self, *tasks: Any, **options: Any) -> None:
        one_list = len(tasks) == 1 and not isinstance(tasks[0], Signature)
        self.tasks: Iterable[Signature] = list(tasks[0]) if one_list else tasks
        self.options = options

    def apply_async(self, args: Any = None, kwargs: Any = None, **options: Any) -> GroupResult:
        return GroupResult(uuid(), [task.apply_async(args, kwargs, **self.options | options) for task in self.tasks])

    def delay(self, /, *args: Any, **kwargs: Any) -> GroupResult:
        return self.apply_async(args, kwargs)

    def __call__(self, *args: Any, **options: Any) -> GroupResult:
        return self.apply_async(args, **options)

    __or__ = chord

"""Signatures and groups. Both only send messages; what needs a task's result is refused."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NoReturn

from _celery import NEEDS_CELERY, given

from .exceptions import NotSupported, refuse
from .result import GroupResult
from .utils import uuid


def chain(*args: Any, **kwargs: Any) -> NoReturn:
    raise NotSupported("a chain", NEEDS_CELERY)


def chord(*args: Any, **kwargs: Any) -> NoReturn:
    raise NotSupported("a chord", NEEDS_CELERY)


def item(key: str) -> Any:
    """Returns a property for a key of a signature."""
    return property(lambda self: self[key], lambda self, value: self.update({key: value}))


class Signature(dict[str, Any]):
    """A call of a task. It is a dict, so that it can be another task's argument."""

    task = name = item("task")
    args = item("args")
    kwargs = item("kwargs")
    options = item("options")
    immutable = item("immutable")

    def __init__(self, task: Any, args: Any = None, kwargs: Any = None, options: Any = None, immutable: bool = False,
                 app: Any = None, **more: Any) -> None:
        self._app = app
        if isinstance(task, dict):
            super().__init__({"args": (), "kwargs": {}, "immutable": False, **task})
            self.options = dict(task.get("options") or {})
            if task.get("subtask_type"):
                raise NotSupported(f"a {task['subtask_type']} as an argument", NEEDS_CELERY)
        else:
            super().__init__(task=getattr(task, "name", task), args=tuple(args or ()), kwargs=kwargs or {},
                             options={**(options or {}), **more}, immutable=immutable)

    @classmethod
    def from_dict(cls, d: dict[str, Any], app: Any = None) -> "Signature":
        return cls(d, app=app)

    @property
    def app(self) -> Any:
        from ._app import Celery
        return self._app or Celery.current

    @property
    def type(self) -> Any:
        return self.app.tasks[self.task]

    @property
    def id(self) -> Any:
        return self.options.get("task_id")

    def set(self, **options: Any) -> "Signature":
        self.immutable = options.pop("immutable", self.immutable)
        self.options.update(options)
        return self

    def set_immutable(self, immutable: bool) -> None:
        self.immutable = immutable

    def clone(self, args: Any = None, kwargs: Any = None, **options: Any) -> "Signature":
        if self.immutable:
            args = kwargs = None
        return Signature(self.task, (*(args or ()), *self.args), {**self.kwargs, **(kwargs or {})},
                         self.options | options, self.immutable, self._app)

    partial = clone

    def replace(self, args: Any = None, kwargs: Any = None, options: Any = None) -> "Signature":
        other = self.clone()
        other.update(given(args=args, kwargs=kwargs, options=options))
        return other

    def freeze(self, _id: str | None = None) -> Any:
        return self.app.AsyncResult(self.options.setdefault("task_id", _id or uuid()))

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        call = self.clone(args, kwargs)
        return self.type(*call.args, **call.kwargs)

    def delay(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.apply_async(args, kwargs)

    def apply_async(self, args: Any = None, kwargs: Any = None, **options: Any) -> Any:
        call = self.clone(args, kwargs, **given(**options))
        if self.task in self.app.tasks:  # its class may override apply_async
            return self.type.apply_async(call.args, call.kwargs, **call.options)
        return self.app.send_task(self.task, call.args, call.kwargs, **call.options)

    def __or__(self, other: Any) -> NoReturn:
        chain()

    __ior__ = __or__


signature = subtask = Signature


def maybe_signature(d: Any, app: Any = None) -> Any:
    return Signature(d, app=app) if type(d) is dict else d


class group:
    def __init__(self, *tasks: Any, app: Any = None, **options: Any) -> None:
        one_list = len(tasks) == 1 and not isinstance(tasks[0], dict)
        self.tasks = [maybe_signature(task, app) for task in (tasks[0] if one_list else tasks)]
        self.options = options

    def __iter__(self) -> Iterator[Any]:
        return iter(self.tasks)

    def set(self, **options: Any) -> "group":
        self.options.update(options)
        return self

    def skew(self, start: float = 1, stop: float | None = None, step: float = 1) -> "group":
        for task in self.tasks:
            task.set(countdown=start)
            if not stop or start + step <= stop:
                start += step
        return self

    def apply_async(self, args: Any = None, kwargs: Any = None, **options: Any) -> GroupResult:
        from ._send import new_id
        options = self.options | options
        own = options.pop("task_id", None)
        options.setdefault("group_id", own or new_id("group"))
        return GroupResult(options["group_id"], [task.apply_async(args, kwargs, **options | {"group_index": index})
                                                 for index, task in enumerate(self.tasks)])

    def delay(self, /, *args: Any, **kwargs: Any) -> GroupResult:
        return self.apply_async(args, kwargs)

    def __call__(self, *args: Any, **options: Any) -> GroupResult:
        return self.apply_async(args, **options)

    def __json__(self) -> NoReturn:
        raise NotSupported("a group as an argument", NEEDS_CELERY)

    __or__ = chord


class chunks(group):
    def __init__(self, task: Signature, it: Iterable[Any], n: int, **options: Any) -> None:
        values = list(it)
        super().__init__([xstarmap(task, values[at:at + n]) for at in range(0, len(values), n)], **options)

    def group(self) -> "chunks":
        return self


def xmap(task: Signature, it: Iterable[Any], **options: Any) -> Signature:
    return Signature("celery.map", (), {"task": task, "it": list(it)}, immutable=True, route_name=task.task, **options)


def xstarmap(task: Signature, it: Iterable[Any], **options: Any) -> Signature:
    call = xmap(task, it, **options)
    call.task = "celery.starmap"
    return call


# The tasks that every worker has.
BUILT_IN: dict[str, Callable[..., Any]] = {
    "celery.map": lambda task, it: [Signature(task).type(value) for value in it],
    "celery.starmap": lambda task, it: [Signature(task).type(*values) for values in it],
}

for _kind in Signature, group:
    refuse(_kind, "link link_error on_error __invert__", NEEDS_CELERY)
    refuse(_kind, "apply", "call the task as a function")
    refuse(_kind, "stamp", "use headers")
refuse(group, "clone freeze", "make another group of its tasks")

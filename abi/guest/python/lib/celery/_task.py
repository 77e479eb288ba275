"""A task, and the request that it is running."""

import sys
from collections.abc import Callable
from typing import Any, NoReturn

import guesthand

from . import exceptions
from ._wire import encode, header
from .canvas import INSTEAD, Signature
from .exceptions import NotSupported, Retry
from .result import AsyncResult

# The headers of the protocol. All others are the producer's own.
PROTOCOL = frozenset("lang task id shadow eta expires group group_index retries timelimit root_id parent_id argsrepr "
                     "kwargsrepr origin ignore_result replaced_task_nesting stamped_headers stamps".split())


class Context:
    """The request of a task that was called as a function."""

    called_directly = True
    is_eager = False
    args: Any = None
    kwargs: Any = None
    callbacks = errbacks = chain = chord = reply_to = None
    retry: Retry | None = None  # it takes place even if the task catches it
    sent = 0  # how many tasks this one has started

    def get(self, name: str, default: Any = None) -> Any:
        return getattr(self, name, default)

    def __getattr__(self, name: str) -> Any:
        if name not in PROTOCOL and name not in FIELDS:
            raise AttributeError(name)
        return 0 if name == "retries" else None


def own_headers(message: guesthand.Message) -> dict[str, str]:
    return {name: value for name, value in message.headers.items()
            if name not in PROTOCOL and not name.lower().startswith("guesthand-")}


FIELDS: dict[str, Callable[[guesthand.Message], Any]] = {
    "id": lambda message: header("id") or message.id,
    "correlation_id": lambda message: header("id") or message.id,
    "root_id": lambda message: header("root_id") or header("id") or message.id,
    "retries": lambda message: int(header("retries") or 0) + message.failures,
    "timelimit": lambda message: (None, None),
    "hostname": lambda message: "guesthand",
    "headers": own_headers,
    "delivery_info": lambda message: {"exchange": "", "routing_key": message.queue, "priority": 0,
                                      "redelivered": message.stalls + message.interruptions > 0},
}


class Request(Context):
    """The request of a message. It asks the host each time, because the counts change within a durable run."""

    called_directly = False
    message: guesthand.Message

    def __getattr__(self, name: str) -> Any:
        return FIELDS[name](self.message) if name in FIELDS else header(name) or super().__getattr__(name)

    def __repr__(self) -> str:
        return f"<Context: { {name: self.get(name) for name in ('task', 'args', 'kwargs', *FIELDS)} }>"


class CurrentRequest:
    """Task.request. Most tasks never ask for it, so it is made on first use."""

    direct = Context()

    def __get__(self, task: "Task | None", kind: Any = None) -> Context:
        if task is None or task is not current_task.task:
            return self.direct
        if current_task._request is None:
            request = current_task._request = Request()
            request.message, request.args, request.kwargs = current_task._call
        return current_task._request


class Task:
    """The base class of tasks. Options of the decorator become attributes of a subclass."""

    name = ""
    run: Callable[..., Any]
    request = CurrentRequest()
    max_retries: int | None = 3
    default_retry_delay: float = 180
    autoretry_for: tuple[type[BaseException], ...] = ()
    dont_autoretry_for: tuple[type[BaseException], ...] = ()
    retry_kwargs: dict[str, Any] = {}
    retry_backoff: float = False
    retry_backoff_max = 600
    retry_jitter = True
    ignore_result: bool | None = None
    queue = serializer = expires = rate_limit = time_limit = soft_time_limit = None
    MaxRetriesExceededError = exceptions.MaxRetriesExceededError
    OperationalError = exceptions.OperationalError
    AsyncResult: Any = AsyncResult

    def __class_getitem__(cls, item: Any) -> Any:
        return cls

    def __repr__(self) -> str:
        return f"<@task: {self.name}>"

    @property
    def app(self) -> Any:
        from ._app import Celery
        return Celery.current

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.run(*args, **kwargs)

    def delay(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.apply_async(args, kwargs)

    def apply_async(self, args: Any = None, kwargs: Any = None, task_id: str | None = None, **options: Any) -> Any:
        return self.app.send_task(self.name, args, kwargs, task_id=task_id, **options)

    def delay_on_commit(self, /, *args: Any, **kwargs: Any) -> None:
        self.apply_async_on_commit(args, kwargs)

    def apply_async_on_commit(self, *args: Any, **options: Any) -> None:
        sys.modules["django.db.transaction"].on_commit(lambda: self.apply_async(*args, **options))

    def signature(self, args: Any = None, kwargs: Any = None, **options: Any) -> Signature:
        return Signature(self, args, kwargs, **options)

    subtask = signature

    def s(self, /, *args: Any, **kwargs: Any) -> Signature:
        return Signature(self, args, kwargs)

    def si(self, /, *args: Any, **kwargs: Any) -> Signature:
        return Signature(self, args, kwargs, immutable=True)

    def retry(self, args: Any = None, kwargs: Any = None, exc: BaseException | None = None, throw: bool = True,
              eta: Any = None, countdown: float | None = None, max_retries: int | None = None, **options: Any) -> Retry:
        request = self.request
        if request.called_directly:
            raise exc or Retry()
        if options.get("queue") not in (None, request.message.queue):
            raise NotSupported("a retry on another queue", "call apply_async(queue=...) and return")
        most = self.max_retries if max_retries is None else max_retries
        if most is not None and request.retries >= most:
            raise exc or self.MaxRetriesExceededError(f"{self.name} has used its {most} retries")
        if args is not None or kwargs is not None:
            request.message.state = encode([request.args if args is None else args,
                                            request.kwargs if kwargs is None else kwargs])
        request.retry = Retry(exc=exc, when=(eta or self.default_retry_delay) if countdown is None else countdown)
        if throw:
            raise request.retry
        return request.retry

    def update_state(self, task_id: Any = None, state: Any = None, meta: Any = None, **options: Any) -> None:
        """Stores nothing, as in Celery without a result backend."""

    def replace(self, signature: Any) -> NoReturn:
        raise NotSupported("Task.replace", INSTEAD)

    def apply(self, *args: Any, **options: Any) -> NoReturn:
        raise NotSupported("Task.apply", "call the task as a function")

    def _hook(self, *args: Any, **kwargs: Any) -> None:
        """For subclasses to override."""

    before_start = on_success = on_retry = on_failure = after_return = _hook


class Running:
    """Stands for the task of the current message. It is false if there is none."""

    def __init__(self) -> None:
        self.task: Task | None = None
        self._call: Any = None  # the message, args and kwargs
        self._request: Request | None = None

    def __bool__(self) -> bool:
        return self.task is not None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.task, name)


current_task = Running()

"""A task, and the request that it is running."""

import sys
from collections.abc import Callable, Iterable
from typing import Any

from _celery import NEEDS_CELERY, given, progress
from _celery.request import Context, Request

from . import exceptions
from .canvas import Signature, chunks, xmap, xstarmap
from .exceptions import Retry, refuse
from .result import NO_BACKEND, AsyncResult


class CurrentRequest:
    """Task.request. Most tasks never ask for it, so it is made on first use."""

    direct = Context()

    def __get__(self, task: "Task | None", kind: Any = None) -> Context:
        if task is None or task is not current_task.task:
            return self.direct
        if current_task._request is None:
            current_task._request = Request(task.name, *current_task._call)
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
    acks_late = priority = track_started = None
    typing: bool | None = None
    _app: Any = None  # None: the current one
    __header__: Any = None  # a function with the parameters of run, which does nothing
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
        return self._app or Celery.current

    @classmethod
    def on_bound(cls, app: Any) -> None:
        """For subclasses to override."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.run(*args, **kwargs)

    def delay(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.apply_async(args, kwargs)

    def apply_async(self, args: Any = None, kwargs: Any = None, task_id: str | None = None, producer: Any = None,
                    link: Any = None, link_error: Any = None, shadow: str | None = None, **options: Any) -> Any:
        if self.__header__ and (self.app.strict_typing if self.typing is None else self.typing):
            self.__header__(*(args or ()), **(kwargs or {}))
        options = given(queue=self.queue, expires=self.expires) | options
        return self.app.send_task(self.name, args, kwargs, task_id=task_id, link=link, link_error=link_error,
                                  shadow=shadow, **options)

    def delay_on_commit(self, /, *args: Any, **kwargs: Any) -> None:
        self.apply_async_on_commit(args, kwargs)

    def apply_async_on_commit(self, *args: Any, **options: Any) -> None:
        sys.modules["django.db.transaction"].on_commit(lambda: self.apply_async(*args, **options))

    def signature(self, args: Any = None, *more: Any, **options: Any) -> Signature:
        return Signature(self, args, *more, **options)

    subtask = signature

    def s(self, /, *args: Any, **kwargs: Any) -> Signature:
        return self.signature(args, kwargs)

    def si(self, /, *args: Any, **kwargs: Any) -> Signature:
        return self.signature(args, kwargs, immutable=True)

    def chunks(self, it: Iterable[Any], n: int) -> Any:
        return chunks(self.s(), it, n)

    def map(self, it: Iterable[Any]) -> Signature:
        return xmap(self.s(), it)

    def starmap(self, it: Iterable[Any]) -> Signature:
        return xstarmap(self.s(), it)

    def signature_from_request(self, request: Any = None, args: Any = None, kwargs: Any = None, queue: Any = None,
                               **options: Any) -> Signature:
        request = request or self.request
        hard, soft = request.timelimit
        same = {name: request.get(name) for name in ("expires", "headers", "parent_id", "retries", "root_id")}
        same.update(task_id=request.id, group_id=request.group, time_limit=hard, soft_time_limit=soft,
                    queue=queue or request.delivery_info["routing_key"])
        return self.signature(request.args if args is None else args, request.kwargs if kwargs is None else kwargs,
                              same | options)

    def retry(self, args: Any = None, kwargs: Any = None, exc: BaseException | None = None, throw: bool = True,
              eta: Any = None, countdown: float | None = None, max_retries: int | None = None, **options: Any) -> Retry:
        request = self.request
        if request.called_directly:
            raise exc or Retry()
        if not eta and countdown is None:
            countdown = self.default_retry_delay
        request.restarts = args is not None or kwargs is not None or bool(options.keys() & {"headers", "expires"})
        options.update(countdown=countdown, eta=eta, retries=request.retries + 1)
        again = self.signature_from_request(request, args, kwargs, **options)
        most = self.max_retries if max_retries is None else max_retries
        if most is not None and request.retries >= most:
            raise exc or self.MaxRetriesExceededError(f"{self.name} has used its {most} retries",
                                                      task_args=again.args, task_kwargs=again.kwargs)
        request.retrying = True
        try:
            again.apply_async()
        finally:
            request.retrying = False
        retry = request.retry = Retry(exc=exc, when=countdown or eta or 0)
        if throw:
            raise retry
        return retry

    def update_state(self, task_id: Any = None, state: Any = None, meta: Any = None, **options: Any) -> None:
        """Stores nothing, as in Celery without a result backend."""
        if task_id in (None, self.request.id):
            progress.report(state, meta)

    def _hook(self, *args: Any, **kwargs: Any) -> None:
        """For subclasses to override."""

    before_start = on_success = on_retry = on_failure = after_return = _hook


refuse(Task, "replace add_to_chord", NEEDS_CELERY)
refuse(Task, "apply push_request pop_request", "call the task as a function")
refuse(Task, "backend", NO_BACKEND)
refuse(Task, "send_event", "write to the log")


class Running:
    """Stands for the task of the current message. It is false if there is none."""

    def __init__(self) -> None:
        self.task: Task | None = None
        self._call: Any = None  # the message, args, kwargs and state
        self._request: Request | None = None

    def __bool__(self) -> bool:
        return self.task is not None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.task, name)


current_task: Running = Running()

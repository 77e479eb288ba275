"""Runs a message's task with Celery's own tracer, and turns its end into an outcome."""

import logging
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

import guesthand
from guesthand import Message, Permanent, _host

from .. import NotSupported, named, running
from ..request import PROTOCOL
from ..wire import header, header_values, parts
from . import Run, around, tasks

trace, exceptions = named("celery.app.trace"), named("celery.exceptions")
Context = named("celery.app.task.Context")

tracers: dict[str, running.Function] = {}
refused: dict[str, str] = {}  # why a task cannot run
cleanups: list[Callable[[], None]] = []  # they follow each task

FIELDS = (*PROTOCOL - {"retries", "ignore_result"}, "correlation_id", "delivery_info", "hostname")


class Ending(trace.TraceInfo):  # type: ignore[misc, name-defined]
    def handle_failure(self, task: Any, request: Any, **options: Any) -> Any:
        if not running.host_retries(self.retval):
            return super().handle_failure(task, request, **options)
        self.state = "RETRY"
        info = trace.ExceptionInfo()
        task.on_retry(self.retval, request.id, request.args, request.kwargs, info)
        return info


class Retries:
    """request.retries. It asks the host each time, because the count changes within a durable run."""

    def __get__(self, request: Any, kind: Any = None) -> int:
        run = Run.current
        return run.retries if run and request and request.id == run.id else 0


def start(app: Any) -> Callable[[Message], Any]:
    Context.retries = Retries()
    around(named("celery.Task"), "retry", retry)
    trace.logger.setLevel(trace.logger.level or logging.WARNING)  # the host logs each run
    for name, task in tasks.items():
        tracers[name] = trace.build_tracer(name, task, app.loader, "guesthand", app=app, Info=Ending)
        if task.soft_time_limit:
            named("_celery.soft_limit")  # for the image
    return handle


def own_tasks() -> dict[str, Any]:
    return {name: task for name, task in tasks.items() if not task.__module__.startswith(("celery.", "_celery."))}


def retry(real: Any, task: Any, args: Any = None, kwargs: Any = None, exc: Any = None, *more: Any, **options: Any) -> Any:
    """Notes that the next task to be sent is this one again. The retry takes place even if the task catches it."""
    run = Run.current
    if not run or task.request.called_directly or task.request.is_eager:
        return real(task, args, kwargs, exc, *more, **options)
    if isinstance(exc, guesthand.Outcome):  # autoretry_for has caught it
        raise exc
    run.retrying = True
    run.restarts = args is not None or kwargs is not None or bool(options.keys() & {"headers", "expires"})
    try:
        run.retry = real(task, args, kwargs, exc, *more, **options)
        return run.retry
    except exceptions.Retry as e:
        run.retry = e
        raise
    except exceptions.Reject as e:
        if e is exc:
            raise
        raise e.reason from None  # Celery would drop a task whose retry cannot be sent
    finally:
        run.retrying = False


def handle(message: Message) -> Any:
    _host.call_start(b"run_strict", b"", b"", 0)  # a task that catches a refusal of the host must not succeed
    name = header("task") or header("Guesthand-Job") or ""
    if name not in tasks:
        name = running.task_name(message, own_tasks())
    if name in refused:
        raise Permanent(refused[name])
    args, kwargs, embed = parts(message.payload)
    state = message.state
    if state:  # a retry may have other arguments
        args, kwargs, _ = parts(state)
    task = tasks[name]
    run = Run.current = Run(name, message, args, kwargs, state)
    try:
        request = request_of(run) | (embed or {})
        if request["expires"] or request["eta"]:
            check_times(task, run, request)
        value, ending, *_ = running.limited(task, run, tracers[name])(request["id"], args, kwargs, request)
        return outcome(task, run, value, ending)
    finally:
        Run.current = None
        for cleanup in cleanups:
            cleanup()


def request_of(run: Run) -> dict[str, Any]:
    request: dict[str, Any] = run.headers | {name: getattr(run, name) for name in FIELDS}
    values = header_values()
    request.update(args=run.args, kwargs=run.kwargs, properties={"correlation_id": request["id"]},
                   stamps=values.get("stamps"), stamped_headers=values.get("stamped_headers"),
                   replaced_task_nesting=int(request["replaced_task_nesting"] or 0))
    if values.get("ignore_result"):
        request["ignore_result"] = True
    return request


def check_times(task: Any, run: Run, request: dict[str, Any]) -> None:
    try:
        running.check_times(run)
    except Permanent:
        context = Context(request)
        task.backend.mark_as_revoked(run.id, "expired", request=context, store_result=not task.ignore_result)
        named("celery.signals.task_revoked").send(task, request=context, terminated=False, signum=None, expired=True)
        running.keep_sends(run, again=False)
        raise


def outcome(task: Any, run: Run, value: Any, ending: Any) -> str | None:
    """Returns the message's result, or raises its outcome. `ending` is None if the task has returned."""
    error = ending and ending.retval
    if isinstance(error, guesthand.Outcome | guesthand.HostError):
        raise error
    if run.retry or isinstance(error, exceptions.Retry):
        running.retry(run, run.retry or error)
    elif isinstance(error, exceptions.Reject):
        running.reject(run, error)
    elif ending and not isinstance(error, exceptions.Ignore):
        running.fail(run, error)
    elif isinstance(value, CoroutineType | GeneratorType | AsyncGeneratorType):
        raise NotSupported("a task with async or yield", "its code has not run; write an ordinary function")
    elif not ending and value is not None and not task.ignore_result:
        return running.result(value)
    return None

"""Runs a message's task with Celery's own tracer, and turns its end into an outcome."""

import logging
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

import guesthand
from guesthand import Message, Permanent, _host

from .. import NotSupported, named, running
from ..wire import CHORD, encode, header, parts
from . import Run, around, chords, leaving, plain, results, tasks
from .context import Context, Retries, request_of

trace, exceptions = named("celery.app.trace"), named("celery.exceptions")

tracers: dict[str, running.Function] = {}
own_tasks: dict[str, Any] = {}  # without the ones that every worker has
refused: dict[str, str] = {}  # why a task cannot run
cleanups: list[Callable[[], None]] = []  # they follow each task


class Ending(trace.TraceInfo):  # type: ignore[misc, name-defined]
    def handle_failure(self, task: Any, request: Any, **options: Any) -> Any:
        if not running.host_retries(self.retval):
            return super().handle_failure(task, request, **options)
        self.state = "RETRY"
        info = trace.ExceptionInfo()
        task.on_retry(self.retval, request.id, request.args, request.kwargs, info)
        return info


def start(app: Any) -> Callable[[Message], Any]:
    Context.retries = Retries()
    around(named("celery.Task"), "retry", retry)
    trace.logger.setLevel(trace.logger.level or logging.WARNING)  # the host logs each run
    for task in list(tasks.values()):
        register(app, task)
    return handle


def register(app: Any, task: Any) -> None:
    tracers[task.name] = trace.build_tracer(task.name, task, app.loader, "guesthand", app=app, Info=Ending)
    plain.register(task, tracers[task.name])
    if task.soft_time_limit:
        named("_celery.soft_limit")  # for the image


def retry(real: Any, task: Any, args: Any = None, kwargs: Any = None, exc: Any = None, *more: Any,
          **options: Any) -> Any:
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
    if queue := leaving.queue_for(name):
        return leaving.forward(message, name, queue)
    if name not in tasks:
        name = running.task_name(message, own_tasks)
    if name in refused:
        raise Permanent(refused[name])
    args, kwargs, embed = parts(message.payload)
    state = message.state
    if state:  # a retry may have other arguments
        args, kwargs, _ = parts(state)
    task = tasks[name]
    run = Run.current = Run(name, message, args, kwargs, state)
    chords.begin(run)
    try:
        if embed or not plain.fits(task, run):
            value, ending = trace_task(task, run, embed or {})
        else:
            value, ending = plain.call(task, run, Ending)
        result = outcome(task, run, value, ending)
    except BaseException as e:
        if for_host := {key: run.output[key] for key in ("results", "parts") if key in run.output}:
            message.write(encode({"state": claimed_state(run, e)} | for_host))
        raise
    else:
        return encode({"state": "SUCCESS"} | run.output) if run.output or header(CHORD) else result
    finally:
        Run.current = None
        for cleanup in cleanups:
            cleanup()


def claimed_state(run: Run, e: BaseException) -> str | None:
    """Returns the end for which the results of a run without success hold. With None, the host makes its own."""
    if isinstance(e, guesthand.RetryAfter):
        return "RETRY"
    return "FAILURE" if run.failed else None


def trace_task(task: Any, run: Run, embed: dict[str, Any]) -> tuple[Any, Any]:
    request = request_of(task, run) | embed
    run.chord = embed.get("chord")
    if not request["ignore_result"]:
        results.check_reachable(task)
    if request["expires"] or request["eta"]:
        check_times(task, run, request)
    value, ending, *_ = running.limited(task, run, tracers[task.name])(request["id"], run.args, run.kwargs, request)
    return value, ending


def check_times(task: Any, run: Run, request: dict[str, Any]) -> None:
    try:
        running.check_times(run)
    except Permanent:
        run.failed = True
        context = Context(request)
        task.backend.mark_as_revoked(run.id, "expired", request=context, store_result=not task.ignore_result)
        named("celery.signals.task_revoked").send(task, request=context, terminated=False, signum=None, expired=True)
        running.keep_sends(run, again=False)
        raise


def outcome(task: Any, run: Run, value: Any, ending: Any) -> str | None:
    """Returns the message's result, or raises its outcome. `ending` is None if the task has returned."""
    if ending is None and value is None and not run.retry:
        return None
    error = ending and ending.retval
    run.failed = ending is not None and ending.state == "FAILURE"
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

"""Runs the task that a message names, and turns its end into an outcome."""

import logging
import traceback
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

import guesthand
from guesthand import Message, Permanent, _host

from . import signals, states
from ._app import Celery, tasks
from ._send import check_serializer
from ._task import Task, current_task
from ._wire import PLAIN_END, arguments, encode, header, seconds_until
from .exceptions import Ignore, NotSupported, Reject, Retry
from .utils.time import get_exponential_backoff_interval

HOOKS = "before_start", "on_success", "on_retry", "on_failure", "after_return"

read, read_state, read_payload = _host.attribute, _host.state_read, _host.payload

Function = Callable[..., Any]
Entry = tuple[Task, Function, bool]  # a task, what takes its arguments, and whether a hook or a signal watches it
known: dict[bytes, Entry] = {}  # by the header task


def start() -> Callable[[Message], Any]:
    app = Celery.current
    app._load()
    if not tasks:
        raise Exception("the script imports celery, but has no task and no function handle")
    signals.worker_init.send(None)
    signals.worker_process_init.send(None)
    for task in tasks.values():
        configure(task, app.conf)
        watched = signals.Signal.used or any(getattr(type(task), hook) is not Task._hook for hook in HOOKS)
        # To call run itself saves packing the arguments again.
        function = getattr(task, "run", task) if type(task).__call__ is Task.__call__ else task
        known[task.name.encode()] = task, function, watched
    rehearse()
    return handle


def rehearse() -> None:
    """Python speeds up code that has run several times. What a message gains in this way is lost with its instance."""
    global read, read_state, read_payload
    real = read, read_state, read_payload
    # There is no message yet. Like the host's functions, these are written in C. The first two return b"".
    read, read_state, read_payload = b"".removeprefix, b"".lower, ("[[1], {}" + PLAIN_END).encode().lower
    known[b""] = Task(), lambda n: None, False
    for _ in range(20):
        handle(Message.__new__(Message))
    del known[b""]
    read, read_state, read_payload = real


def configure(task: Task, conf: Any) -> None:
    """Applies the application's settings to a task, and refuses what it cannot have."""
    annotations = conf.task_annotations or {}
    if not isinstance(annotations, dict):
        raise NotSupported("task_annotations as a list", "write one dict")
    for key, value in (annotations.get(task.name, {}) | annotations.get("*", {})).items():
        setattr(type(task), key, value)
    check_serializer(task.serializer or conf.task_serializer)
    if task.ignore_result is None:
        task.ignore_result = bool(conf.task_ignore_result)
    if conf.result_backend not in (None, "", "disabled") and not task.ignore_result:
        raise NotSupported("a result backend", f"nobody would get the result of {task.name}; remove the backend, "
                           "or set task_ignore_result = True")
    if getattr(task, "pydantic", False):
        raise NotSupported("pydantic=True", f"let {task.name} validate its arguments")
    for option, key in ("rate_limit", "rate"), ("time_limit", "timeout"), ("soft_time_limit", "timeout"):
        if getattr(task, option) or getattr(conf, "task_" + option):
            logging.warning("%s of %s has no effect; set the handler's %s", option, task.name, key)


def find(message: Message) -> Entry:
    """A message from `guesthand send` or a schedule names its task as the job. The only task needs no name."""
    name = header("task") or header("Guesthand-Job") or message.job
    if name == message.job and len(known) == 1:
        [name] = tasks
    if name not in tasks:
        raise Permanent(f"there is no task {name}; the header task must be one of {', '.join(sorted(tasks))}")
    return known[name.encode()]


def check_times() -> None:
    try:
        expires, eta = [seconds_until(header(name) or 0) for name in ("expires", "eta")]
    except ValueError as e:
        raise Permanent(f"header expires or eta: {e}") from None
    if expires < 0 and not header("Guesthand-Replays"):
        raise Permanent(f"the task expired at {header('expires')}")
    if eta > 1:  # the queue has no format, so the host did not wait
        raise guesthand.Delay("the task's eta has not come", eta)


def handle(message: Message) -> Any:
    """A fresh run pays for each object that it touches, so the usual way through here touches few."""
    task, function, watched = known.get(read(b"header.task")) or find(message)
    if (read(b"header.expires") or -1) != -1 or (read(b"header.eta") or -1) != -1:  # -1 is a missing header
        check_times()
    args, kwargs = arguments(read_state() or read_payload())  # a retry may have other arguments
    current_task.task = task
    current_task._call = message, args, kwargs
    try:
        value = run_watched(task, function) if watched else run(task, function, args, kwargs)
    except Ignore:
        return None
    except Retry as e:
        raise guesthand.RetryAfter("" if e.exc else str(e), max(0.001, seconds_until(e.when or 0))) from e.exc
    except Reject as e:
        raise (guesthand.Delay if e.requeue else guesthand.Reject)(str(e)) from None
    except (guesthand.Outcome, guesthand.HostError):  # the operator can add a permission before the retry
        raise
    except Exception as e:  # Celery retries only if the task asks for it
        logging.debug("%s has failed", task.name, exc_info=True)
        raise Permanent(task.name) from e
    finally:
        current_task.task = current_task._call = current_task._request = None
    return None if value is None or task.ignore_result else result(value)


def run(task: Task, function: Function, args: Any, kwargs: Any) -> Any:
    try:
        value = function(*args, **kwargs)
    except (Ignore, Retry, guesthand.Outcome):
        raise
    except Exception as e:
        if isinstance(e, tuple(task.autoretry_for)) and not isinstance(e, tuple(task.dont_autoretry_for)):
            raise task.retry(exc=e, **retry_options(task)) from e
        if current_task._request is not None and current_task._request.retry:
            raise current_task._request.retry from e
        raise
    if current_task._request is not None and current_task._request.retry:
        raise current_task._request.retry
    if value is not None and isinstance(value, CoroutineType | GeneratorType | AsyncGeneratorType):
        raise NotSupported("a task with async or yield", "its code has not run; write an ordinary function")
    return value


def retry_options(task: Task) -> dict[str, Any]:
    if not task.retry_backoff:
        return task.retry_kwargs
    return task.retry_kwargs | {"countdown": get_exponential_backoff_interval(
        max(1, int(task.retry_backoff)), task.request.retries, task.retry_backoff_max, task.retry_jitter)}


class ExceptionInfo:
    """The einfo of hooks and signals."""

    def __init__(self, e: BaseException) -> None:
        self.type, self.exception, self.tb = self.exc_info = type(e), e, e.__traceback__

    def __str__(self) -> str:
        return "".join(traceback.format_exception(self.exception))

    traceback = property(__str__)


def run_watched(task: Task, function: Function) -> Any:
    """Like run, with the task's hooks and the signals."""
    request = task.request
    call = {"task_id": request.id, "args": request.args, "kwargs": request.kwargs}
    state, info = states.FAILURE, None
    value: Any = None
    signals.task_prerun.send(task, task=task, **call)
    try:
        task.before_start(*call.values())
        value = run(task, function, request.args, request.kwargs)
    except (Ignore, Reject) as e:
        state = states.IGNORED if isinstance(e, Ignore) else states.REJECTED
        raise
    except Retry as e:
        state, value, info = states.RETRY, e, ExceptionInfo(e)
        task.on_retry(e.exc, *call.values(), info)
        signals.task_retry.send(task, request=request, reason=e, einfo=info)
        raise
    except Exception as e:
        value, info = e, ExceptionInfo(e)
        if isinstance(e, guesthand.Outcome | guesthand.HostError) and not isinstance(e, Permanent | guesthand.Reject):
            state = states.RETRY  # the host runs the task again, so a hook must not give it up
            task.on_retry(e, *call.values(), info)
            raise
        task.on_failure(e, *call.values(), info)
        signals.task_failure.send(task, exception=e, traceback=info.tb, einfo=info, **call)
        raise
    else:
        state = states.SUCCESS
        task.on_success(value, *call.values())
        signals.task_success.send(task, result=value)
        return value
    finally:
        if state in (states.SUCCESS, states.FAILURE):
            task.after_return(state, value, *call.values(), info)
        signals.task_postrun.send(task, task=task, retval=value, state=state, **call)


def result(value: Any) -> str:
    """Without a backend Celery only logs the result, so any value is allowed."""
    try:
        return value if isinstance(value, str) else encode(value)
    except (TypeError, ValueError):
        return repr(value)

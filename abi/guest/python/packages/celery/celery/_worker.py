"""Runs the task that a message names, and turns its end into an outcome."""

import logging
import os
import traceback
from collections.abc import Callable
from functools import partial
from importlib import import_module
from types import AsyncGeneratorType, CoroutineType, GeneratorType, ModuleType
from typing import Any, cast

import guesthand
from _celery import NEEDS_CELERY, declare, options, running
from _celery.wire import PLAIN_END, VALUES, parts
from guesthand import Message, Permanent, _host

from . import _options, signals, states
from ._app import Celery, apps, tasks
from ._send import route
from ._task import Task, current_task
from .canvas import BUILT_IN
from .exceptions import Ignore, NotSupported, Reject, Retry
from .utils.time import get_exponential_backoff_interval

HOOKS = "before_start", "on_success", "on_retry", "on_failure", "after_return"
VALUES_HEADER = f"header.{VALUES}".encode()

read, read_state, read_payload, tell = _host.attribute, _host.state_read, _host.payload, _host.call_start

Function = Callable[..., Any]
Entry = tuple[Task, Function, bool]  # a task, what takes its arguments, and whether it has a hook, signal or limit
known: dict[bytes, Entry] = {}  # by the header task
refused: dict[str, str] = {}  # why a task cannot run


def is_task(value: Any) -> bool:
    return isinstance(value, Task)


def has_tasks() -> bool:
    return bool(tasks)


def start(script: ModuleType) -> Callable[[Message], Any]:
    app = application(script)
    app.set_current()
    load(app)
    if not tasks:
        raise Exception("the script imports celery, but has no task and no function handle")
    app.set_current()  # an imported module may have made another
    signals.worker_init.send(None)
    signals.worker_process_init.send(None)
    for task in list(tasks.values()):
        _options.configure(task, app.conf)
        try:
            _options.check(task, app.conf)
            register(task)
        except NotSupported as e:
            refused[task.name] = str(e)
            known[task.name.encode()] = task, partial(fail, str(e)), False
    for name, function in BUILT_IN.items():
        register(type(name, (Task,), {"name": name, "run": staticmethod(function)})())
    options.warn(list(tasks.values()), refused)
    for option in "priority", "exchange", "routing_key":
        options.warn_of_option(list(tasks.values()), option, NEEDS_CELERY)
    if app.conf.task_always_eager:
        logging.warning("task_always_eager has no effect: delay sends a message; %s", NEEDS_CELERY)
    for other in apps:
        options.warn_of_broker(app, other, other.conf._changes.get("broker_url"))
    declare.application(tasks.values(), app.conf, queue_of)
    rehearse()
    return handle


def fail(reason: str, /, *args: Any, **kwargs: Any) -> None:
    raise Permanent(reason)


def application(script: ModuleType) -> Celery:
    """Returns the one that `celery -A` would take. A script with only tasks gets the current one."""
    names = vars(script)
    for value in names.get("app"), names.get("celery"), *names.values():
        if issubclass(type(value), Celery):  # isinstance would wake lazy objects
            return cast(Celery, value)
    return apps[-1] if Celery.current is apps[0] else Celery.current


def load(app: Celery) -> None:
    """Imports all tasks."""
    django = import_module("_celery.django") if os.environ.get("DJANGO_SETTINGS_MODULE") else None
    app._load(django.setup() if django else [])
    if django:
        django.run_checks()
    app._finalize()


def register(task: Task) -> None:
    watched = signals.Signal.used or any(getattr(type(task), hook) is not Task._hook for hook in HOOKS)
    if task.soft_time_limit:
        import_module("_celery.soft_limit")  # for the image
    # To call run itself saves packing the arguments again.
    function = getattr(task, "run", task) if type(task).__call__ is Task.__call__ else task
    known[task.name.encode()] = task, function, watched or bool(task.soft_time_limit)


def rehearse() -> None:
    """Python speeds up code that has run several times. What a message gains in this way is lost with its instance."""
    global read, read_state, read_payload, tell
    real = read, read_state, read_payload, tell
    # There is no message yet. Like the host's functions, these are written in C. The first two return b"".
    read, read_state, read_payload = b"".removeprefix, b"".lower, ("[[1], {}" + PLAIN_END).encode().lower
    tell = "".format
    known[b""] = Task(), lambda n: None, False
    for _ in range(20):
        handle(Message.__new__(Message))
    del known[b""]
    read, read_state, read_payload, tell = real


def queue_of(task: Task) -> Any:
    return task.queue or route(Celery.current.conf.task_routes, task.name, (), {}, {}, task).get("queue")


def describe() -> dict[str, Any]:
    conf = Celery.current.conf
    return options.describe(tasks.values(), conf, queue_of, refused) | {"refused_names": ["chain", "chord"]}


def refuse_workflow(embed: dict[str, Any]) -> None:
    for key, what in ("chain", "a chain"), ("chord", "a chord"), ("callbacks", "link"), ("errbacks", "link_error"):
        if embed.get(key):
            raise NotSupported(what, NEEDS_CELERY)


def handle(message: Message) -> Any:
    """A fresh run pays for each object that it touches, so the usual way through here touches few."""
    tell(b"run_strict", b"", b"", 0)  # a task that catches a refusal of the host must not succeed
    task, function, watched = known.get(read(b"header.task")) or known[running.task_name(message, tasks).encode()]
    state = read_state()  # a retry may have other arguments
    args, kwargs, embed = parts(state or read_payload())
    if embed:
        refuse_workflow(embed)
    current_task.task = task
    current_task._call = message, args, kwargs, state
    try:
        if state or (read(b"header.expires") or -1) != -1 or (read(b"header.eta") or -1) != -1:  # -1: it is missing
            running.check_times(task.request)
        watched = watched or bool(state) or (read(VALUES_HEADER) or -1) != -1  # both can have a time limit
        value = run_watched(task, function) if watched else run(task, function, args, kwargs)
    except Ignore:
        return None
    except Retry as e:
        running.retry(task.request, e)
        return None
    except Reject as e:
        running.reject(task.request, e)
    except (guesthand.Outcome, guesthand.HostError):  # the operator can add a permission before the retry
        raise
    except Exception as e:
        logging.debug("%s has failed", task.name, exc_info=True)
        running.fail(task.request, e)
    finally:
        current_task.task = current_task._call = current_task._request = None
    return None if value is None or task.ignore_result else running.result(value)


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
    """Like run, with the task's hooks, the signals and the soft time limit."""
    request = task.request
    call = {"task_id": request.id, "args": request.args, "kwargs": request.kwargs}
    state, info = states.FAILURE, None
    value: Any = None
    signals.task_prerun.send(task, task=task, **call)
    try:
        task.before_start(*call.values())
        value = run(task, running.limited(task, request, function), request.args, request.kwargs)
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
        if running.host_retries(e):
            state = states.RETRY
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

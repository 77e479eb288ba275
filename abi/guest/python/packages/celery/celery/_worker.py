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
from guesthand import Message, Permanent, _host

from . import _options, signals, states
from ._app import Celery, apps, tasks
from ._send import durable
from ._task import Task, current_task
from ._wire import PLAIN_END, VALUES, arguments, encode, header, seconds_until
from .canvas import BUILT_IN
from .exceptions import Ignore, NotSupported, Reject, Retry
from .utils.time import get_exponential_backoff_interval

HOOKS = "before_start", "on_success", "on_retry", "on_failure", "after_return"
VALUES_HEADER = f"header.{VALUES}".encode()

read, read_state, read_payload, tell = _host.attribute, _host.state_read, _host.payload, _host.call_start

Function = Callable[..., Any]
Entry = tuple[Task, Function, bool]  # a task, what takes its arguments, and whether it has a hook, signal or limit
known: dict[bytes, Entry] = {}  # by the header task


def start(script: ModuleType) -> Callable[[Message], Any]:
    app = application(script)
    app.set_current()
    early = load(app)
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
            if task.name in early:
                raise
            logging.warning("%s cannot run: %s", task.name, e)
            known[task.name.encode()] = task, partial(fail, str(e)), False
    for name, function in BUILT_IN.items():
        register(type(name, (Task,), {"name": name, "run": staticmethod(function)})())
    _options.warn(list(tasks.values()), app.conf)
    for other in apps:
        if other is not app and other.conf._changes.get("broker_url") not in (None, app.conf.broker_url):
            logging.warning("the broker of the application %s has no effect: it sends to the host's queues", other.main)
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


def load(app: Celery) -> set[str]:
    """Imports all tasks, and returns those that did not need Django's checks. Only they can fail a build."""
    django = import_module("celery._django") if os.environ.get("DJANGO_SETTINGS_MODULE") else None
    app._load(django.setup() if django else [])
    early = set(tasks)
    if django:
        django.run_checks()
    app._finalize()
    return early


def register(task: Task) -> None:
    watched = signals.Signal.used or any(getattr(type(task), hook) is not Task._hook for hook in HOOKS)
    if task.soft_time_limit:
        import_module("celery._soft_limit")  # for the image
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


def find(message: Message) -> Entry:
    """A message from `guesthand send` or a schedule names its task as the job. The only task needs no name."""
    name = header("task") or header("Guesthand-Job") or message.job
    if name == message.job and len(tasks) == 1:
        [name] = tasks
    if name not in tasks:
        raise Permanent(f"there is no task {name}; the header task must be one of {', '.join(sorted(tasks))}")
    return known[name.encode()]


def check_times(request: Any) -> None:
    try:
        expires, eta = [seconds_until(request.get(name) or 0) for name in ("expires", "eta")]
    except ValueError as e:
        raise Permanent(f"header expires or eta: {e}") from None
    if expires < 0 and not header("Guesthand-Replays"):
        raise Permanent(f"the task expired at {request.expires}")
    if eta > 1:  # the queue has no format, so the host did not wait
        raise guesthand.Delay("the task's eta has not come", eta)


def handle(message: Message) -> Any:
    """A fresh run pays for each object that it touches, so the usual way through here touches few."""
    tell(b"run_strict", b"", b"", 0)  # a task that catches a refusal of the host must not succeed
    task, function, watched = known.get(read(b"header.task")) or find(message)
    state = read_state()  # a retry may have other arguments
    args, kwargs = arguments(state or read_payload())
    current_task.task = task
    current_task._call = message, args, kwargs, state
    try:
        if state or (read(b"header.expires") or -1) != -1 or (read(b"header.eta") or -1) != -1:  # -1: it is missing
            check_times(task.request)
        watched = watched or bool(state) or (read(VALUES_HEADER) or -1) != -1  # both can have a time limit
        value = run_watched(task, function) if watched else run(task, function, args, kwargs)
    except Ignore:
        return None
    except Retry as e:
        if task.request.resent:
            logging.info("%s is retried as a new message: %s", task.name, e.exc or e)
            return None
        keep_sends(task, again=True)
        raise guesthand.RetryAfter("" if e.exc else str(e), max(0.001, seconds_until(e.when or 0))) from e.exc
    except Reject as e:
        keep_sends(task, again=e.requeue)
        raise (guesthand.Delay if e.requeue else guesthand.Reject)(str(e)) from None
    except (guesthand.Outcome, guesthand.HostError):  # the operator can add a permission before the retry
        raise
    except Exception as e:  # Celery retries only if the task asks for it
        logging.debug("%s has failed", task.name, exc_info=True)
        keep_sends(task, again=False)
        raise Permanent(task.name) from e
    finally:
        current_task.task = current_task._call = current_task._request = None
    return None if value is None or task.ignore_result else result(value)


def keep_sends(task: Task, again: bool) -> None:
    """Under Celery, a task that was started is on its way, however its parent ends."""
    if not task.request.sent:
        return
    if again and durable() and read_state() == task.request.state:  # the next run goes the same way, and sends again
        logging.warning("%s is durable, so only the tasks that its last run starts are sent", task.name)
    elif tell(b"run_keep_sends", b"", b"", 0) < 0:
        logging.warning("%s has not succeeded, so this host drops the tasks that it started; upgrade it", task.name)


def limited(task: Task, function: Function) -> Function:
    """Returns the function under its soft time limit."""
    hard, soft = task.request.timelimit
    if hard and hard != task.time_limit:  # the start has warned of the task's own
        logging.warning("time_limit=%s in this call of %s has no effect; set the handler's timeout, or use "
                        "soft_time_limit", hard, task.name)
    seconds = float(soft or task.soft_time_limit or 0)
    if not seconds or seconds >= guesthand.remaining():
        return function
    from ._soft_limit import SoftLimit

    def call(*args: Any, **kwargs: Any) -> Any:
        with SoftLimit(seconds, getattr(task, "run", None)):
            return function(*args, **kwargs)
    return call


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
        value = run(task, limited(task, function), request.args, request.kwargs)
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

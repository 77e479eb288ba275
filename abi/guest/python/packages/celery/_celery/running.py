"""The steps around a task's run: finding it, its times and limits, and the message's outcome."""

import logging
from collections.abc import Callable, Collection
from typing import Any, NoReturn

import guesthand
from guesthand import Message, Permanent, _host

from .sending import durable
from .wire import encode, header, seconds_until

Function = Callable[..., Any]


def task_name(message: Message, tasks: Collection[str]) -> str:
    """A message from `guesthand send` or a schedule names its task as the job. The only task needs no name."""
    name = header("task") or header("Guesthand-Job") or message.job
    if name == message.job and len(tasks) == 1:
        [name] = tasks
    if name not in tasks:
        raise Permanent(f"there is no task {name}; the header task must be one of {', '.join(sorted(tasks))}")
    return name


def check_times(request: Any) -> None:
    try:
        expires, eta = [seconds_until(request.get(name) or 0) for name in ("expires", "eta")]
    except ValueError as e:
        raise Permanent(f"header expires or eta: {e}") from None
    if expires < 0 and not header("Guesthand-Replays"):
        raise Permanent(f"the task expired at {request.expires}")
    if eta > 1:  # the queue has no format, so the host did not wait
        raise guesthand.Delay("the task's eta has not come", eta)


def host_retries(e: BaseException) -> bool:
    """The host runs the task again after such an error, so a hook must not give it up."""
    return isinstance(e, guesthand.Outcome | guesthand.HostError) and not isinstance(e, Permanent | guesthand.Reject)


def retry(request: Any, e: Any) -> None:
    """Raises the outcome for Celery's Retry, unless a new message takes the place of this one."""
    if request.resent:
        logging.info("%s is retried as a new message: %s", request.task, e.exc or e)
        return
    keep_sends(request, again=True)
    cause = e.exc if isinstance(e.exc, BaseException) else None
    raise guesthand.RetryAfter("" if cause else str(e), max(0.001, seconds_until(e.when or 0))) from cause


def reject(request: Any, e: Any) -> NoReturn:
    keep_sends(request, again=e.requeue)
    outcome = guesthand.Delay if e.requeue else guesthand.Reject
    raise outcome(str(e.reason or "the task rejected its message")) from None


def fail(request: Any, e: BaseException) -> NoReturn:
    """Celery retries only if the task asks for it."""
    keep_sends(request, again=False)
    raise Permanent(request.task) from e


def keep_sends(request: Any, again: bool) -> None:
    """Under Celery, a task that was started is on its way, however its parent ends."""
    if not request.unsent:
        return
    if again and durable() and _host.state_read() == request.state:  # the next run goes the same way, and sends again
        logging.warning("%s is durable, so only the tasks that its last run starts are sent", request.task)
    elif _host.call_start(b"run_keep_sends", b"", b"", 0) < 0:
        logging.warning("%s has not succeeded, so this host drops the tasks that it started; upgrade it", request.task)


def limited(task: Any, request: Any, function: Function) -> Function:
    """Returns the function under its soft time limit."""
    hard, soft = request.timelimit
    if hard and hard != task.time_limit:  # the start has warned of the task's own
        logging.warning("time_limit=%s in this call of %s has no effect; set the handler's timeout, or use "
                        "soft_time_limit", hard, request.task)
    seconds = float(soft or task.soft_time_limit or 0)
    if not seconds or seconds >= guesthand.remaining():
        return function
    from .soft_limit import SoftLimit

    def call(*args: Any, **kwargs: Any) -> Any:
        with SoftLimit(seconds, getattr(task, "run", None)):
            return function(*args, **kwargs)
    return call


def result(value: Any) -> str:
    """Without a backend Celery only logs the result, so any value is allowed."""
    try:
        return value if isinstance(value, str) else encode(value)
    except (TypeError, ValueError):
        return repr(value)

"""Starts another task, with a follow-up message."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from typing import Any
from uuid import NAMESPACE_OID, uuid5

import guesthand

from ._task import Task, current_task
from ._wire import encode, header, seconds_until
from .canvas import INSTEAD
from .exceptions import NotSupported
from .result import AsyncResult
from .utils import uuid

EMBED = {"callbacks": None, "errbacks": None, "chain": None, "chord": None}


def send(conf: Any, name: str, task: Task | None, args: Any, kwargs: Any, options: dict[str, Any]) -> AsyncResult:
    """`task` is None if this module does not have it."""
    for option in "link", "link_error", "chain", "chord":
        if options.get(option):
            raise NotSupported(option, INSTEAD)
    check_serializer(options.get("serializer"))
    if not isinstance(args, list | tuple) or not isinstance(kwargs, Mapping):
        raise TypeError("a task's args must be a list or tuple, and its kwargs a dict")
    queue = options.get("queue") or task and task.queue or route(conf.task_routes, name, args, kwargs, options, task)
    if not queue and (options.get("exchange") or options.get("routing_key")):
        raise NotSupported("sending by exchange or routing_key", "name the queue")
    queue = queue or conf.task_default_queue or task and guesthand.attribute("queue") or "celery"
    headers = {**(options.get("headers") or {}), "task": name, **lineage(options.get("task_id"))}
    headers = {key: str(value) for key, value in headers.items() if value is not None}
    if expires := options.get("expires") or task and task.expires:
        headers["expires"] = (datetime.now(UTC) + timedelta(seconds=seconds_until(expires))).isoformat()
    # If messages name this module as their job, the queue may know nothing of the tasks' names.
    job = guesthand.attribute("job")
    guesthand.send(getattr(queue, "name", queue), job if task and job and header("Guesthand-Job") == job else name,
                   encode([args, dict(kwargs), EMBED]), headers=headers,
                   delay=max(0, seconds_until(options.get("countdown") or options.get("eta") or 0)))
    return AsyncResult(headers["id"])


def check_serializer(name: str | None) -> None:
    if name not in (None, "json"):
        raise NotSupported(f"the serializer {name}", 'use "json", also in the producer')


def lineage(task_id: str | None) -> dict[str, str]:
    """Returns the new task's id and those of its ancestors. A repeated run gives it the same id."""
    if not current_task:
        return {"id": task_id or uuid()}
    parent = current_task.request
    parent.sent += 1
    return {"id": task_id or str(uuid5(NAMESPACE_OID, f"{parent.id}/{parent.sent}")),
            "parent_id": parent.id, "root_id": parent.root_id}


def route(routes: Any, name: str, args: Any, kwargs: Any, options: Any, task: Task | None) -> Any:
    """Returns the queue that task_routes names, or None."""
    from ._app import named
    for router in map(named, routes if isinstance(routes, list | tuple) else [routes or {}]):
        if callable(router):
            found = router(name, args, kwargs, options, task=task)
        else:
            table = dict(router)
            found = table.get(name) or next((to for pattern, to in table.items() if matches(pattern, name)), None)
        if found and not isinstance(found, str) and "queue" not in found:
            raise NotSupported(f"the route of {name}", "name its queue")
        if found:
            return found if isinstance(found, str) else found["queue"]
    return None


def matches(pattern: Any, name: str) -> bool:
    return fnmatchcase(name, pattern) if isinstance(pattern, str) else bool(pattern.match(name))

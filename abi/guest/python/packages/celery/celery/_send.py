"""Starts another task, with a follow-up message."""

import logging
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from typing import Any
from uuid import NAMESPACE_OID, uuid5

import guesthand
from _celery import NEEDS_CELERY, NotSupported, given, named
from _celery.sending import check_serializer, publish
from _celery.timing import run_name
from _celery.wire import seconds_until

from . import signals
from ._task import Task, current_task
from .canvas import BUILT_IN
from .result import AsyncResult
from .utils import uuid

EMBED = {"callbacks": None, "errbacks": None, "chain": None, "chord": None}


def send(conf: Any, name: str, task: Task | None, args: Any, kwargs: Any, options: dict[str, Any]) -> AsyncResult:
    """`task` is None if this module does not have it."""
    for option in "link", "link_error", "chain", "chord":
        if options.get(option):
            raise NotSupported(option, NEEDS_CELERY)
    check_serializer(options.get("serializer"), name)
    if not isinstance(args, list | tuple) or not isinstance(kwargs, Mapping):
        raise TypeError("a task's args must be a list or tuple, and its kwargs a dict")
    ours = task is not None or name in BUILT_IN
    options = given(**options)
    options = route(conf.task_routes, options.get("route_name", name), args, kwargs, options, task) | options
    queue = queue_of(conf, name, ours, options)
    headers = protocol_headers(name, options) | dict(options.get("headers", {}))
    body = args, dict(kwargs), dict(EMBED)
    told = {"body": body, "headers": headers, "exchange": "", "routing_key": queue}
    signals.before_task_publish.send(name, declare=[], properties={}, retry_policy=None, **told)
    request = current_task.request if current_task else None
    publish(request, queue, body, headers, options.get("countdown") or options.get("eta"), ours)
    signals.after_task_publish.send(name, **told)
    return AsyncResult(headers["id"])


def queue_of(conf: Any, name: str, ours: bool, options: dict[str, Any]) -> str:
    queue = options.get("queue")
    if not queue and (options.get("exchange") or options.get("routing_key")):
        raise NotSupported("sending by exchange or routing_key", f"name the queue of {name}")
    queue = queue or conf._given("task_default_queue") or (ours and guesthand.attribute("queue")) or "celery"
    return str(getattr(queue, "name", queue))


def protocol_headers(name: str, options: dict[str, Any]) -> dict[str, Any]:
    headers = {"task": name, "id": str(options.get("task_id") or new_id())}
    if current_task:
        headers.update(parent_id=current_task.request.id, root_id=current_task.request.root_id)
    expires = options.get("expires")
    if isinstance(expires, int | float | timedelta):
        expires = datetime.now(UTC) + timedelta(seconds=seconds_until(expires))
    limits = [options.get("time_limit"), options.get("soft_time_limit")]
    if options.get("priority") and not (current_task and current_task.request.sent):
        logging.warning("the priority of %s has no effect; give urgent tasks their own queue", name)
    return headers | given(
        expires=expires.isoformat() if isinstance(expires, datetime) else expires,
        timelimit=limits if any(limits) else None, group=options.get("group_id"),
        **{key: options.get(key) for key in ("group_index", "parent_id", "retries", "root_id", "shadow")})


def new_id(kind: str = "") -> str:
    """A durable run that is repeated gives its tasks the same ids."""
    if not current_task:
        return uuid()
    parent = current_task.request
    retry = f"/{parent.retries}" if parent.retries else ""
    return str(uuid5(NAMESPACE_OID, f"{parent.id}/{parent.sent + 1}{retry}{kind}{run_name()}"))


def route(routes: Any, name: str, args: Any, kwargs: Any, options: Any, task: Task | None) -> dict[str, Any]:
    """Returns the options that task_routes has for a task."""
    for router in map(named, routes if isinstance(routes, list | tuple) else [routes or {}]):
        if hasattr(router, "route_for_task"):
            found = (router() if isinstance(router, type) else router).route_for_task(name, args, kwargs)
        elif callable(router):
            found = router(name, args, kwargs, options, task=task)
        else:
            table = dict(router)
            found = table.get(name) or next((to for pattern, to in table.items() if matches(pattern, name)), None)
        if found:
            return {"queue": found} if isinstance(found, str) else dict(found)
    return {}


def matches(pattern: Any, name: str) -> bool:
    return fnmatchcase(name, pattern) if isinstance(pattern, str) else bool(pattern.match(name))

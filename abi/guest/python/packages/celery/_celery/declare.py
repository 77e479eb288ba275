"""Tells the host the application's queues, tasks and periodic tasks, which `check` compares with the configuration."""

import logging
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import Any

from guesthand import _host

from . import options
from .sending import host_queue
from .wire import encode

MAX_PAYLOAD = 2 << 10  # bytes that certainly fit into a declaration as JSON
CRON_FIELDS = ("minute", 60), ("hour", 24), ("day_of_month", 31), ("month_of_year", 12), ("day_of_week", 7)


def declare(**fact: Any) -> bool:
    """Returns False on an older host."""
    return bool(_host.call_start(b"run_describe", b"", encode(fact), 0) >= 0)


def is_table(routes: Any) -> bool:
    """Returns False if task_routes has a router of the application's own."""
    routers = routes if isinstance(routes, list | tuple) else [routes or {}]
    return all(isinstance(router, Mapping | list | tuple) for router in routers)


def application(tasks: Iterable[Any], conf: Any, route: Callable[[Any], Any]) -> None:
    """It calls none of the application's routers, which may need a message or draw random numbers."""
    safe = route if is_table(conf.task_routes) else lambda task: getattr(task, "queue", None)
    described = options.describe(tasks, conf, safe, {})
    queues = {task["name"]: task["queue"] for task in described["tasks"]}
    for queue in described["queues"]:
        declare(kind="serves", queue=host_queue(queue), name=queue)
    for task in queues:
        declare(kind="job", job=task)
    for name, entry in (conf.beat_schedule or {}).items():
        if not declare(kind="periodic", name=str(name), **periodic(entry.get, queues, conf)):
            logging.warning("the periodic task %s needs celery beat, or a schedule of the host", name)


def periodic(entry: Callable[[str], Any], queues: dict[str, str], conf: Any) -> dict[str, Any]:
    task = str(entry("task"))
    queue = (entry("options") or {}).get("queue") or queues.get(task) or conf.task_default_queue
    fact = {"job": task, "queue": host_queue(str(getattr(queue, "name", queue)))} | times(entry("schedule"), conf)
    try:
        payload = encode([list(entry("args") or ()), entry("kwargs") or {}, {}])
    except (TypeError, ValueError):
        payload = ""
    if not payload or len(payload) > MAX_PAYLOAD:
        return fact | {"note": "add the payload: [ARGS, KWARGS, {}] as JSON"}
    return fact | {"payload": payload}


def times(schedule: Any, conf: Any) -> dict[str, Any]:
    """Returns nothing for times that no schedule of the host can express."""
    every = getattr(schedule, "run_every", schedule)
    if isinstance(every, int | float | timedelta):
        return {"every": every.total_seconds() if isinstance(every, timedelta) else every}
    if not hasattr(schedule, "day_of_week"):
        return {}
    fields = {name: cron_field(getattr(schedule, name), count) for name, count in CRON_FIELDS}
    if "*" not in (fields["day_of_month"], fields["day_of_week"]):  # Celery wants both days, and cron only one of them
        return {}
    return {"cron": " ".join(fields.values()), "timezone": str(conf.timezone or "")}


def cron_field(values: set[int], possible: int) -> str:
    return "*" if len(values) == possible else ",".join(map(str, sorted(values)))

"""Tells the author about the tasks, and which of their options a handler cannot follow."""

import logging
from collections.abc import Callable, Iterable
from typing import Any

DEFAULT_TIMEOUT = 30  # of a handler, in seconds

WITHOUT_EFFECT = {
    "rate_limit": "set the handler's rate",
    "time_limit": "set the handler's timeout",
}


def warn(tasks: list[Any], refused: dict[str, str]) -> None:
    """A task that cannot run only stops the start if there is no other."""
    if len(refused) == len(tasks):
        raise Exception(next(iter(refused.values())))
    for name, why in refused.items():
        logging.warning("%s cannot run: %s", name, why)
    for option, instead in WITHOUT_EFFECT.items():
        warn_of_option(tasks, option, instead)
    if having := [task for task in tasks if float(task.soft_time_limit or 0) >= DEFAULT_TIMEOUT]:
        logging.warning("soft_time_limit of %s takes effect only if the handler's timeout is longer", some(having))


def warn_of_option(tasks: list[Any], option: str, instead: str) -> None:
    if having := [task for task in tasks if getattr(task, option, None)]:
        logging.warning("%s of %s has no effect; %s", option, some(having), instead)


def some(tasks: list[Any]) -> str:
    names = ", ".join(task.name for task in tasks[:5])
    return f"{names} and {len(tasks) - 5} more" if len(tasks) > 5 else names


def warn_of_broker(app: Any, other: Any, url: str | None) -> None:
    if other is not app and url not in (None, app.conf.broker_url):
        logging.warning("the broker of the application %s has no effect: it sends to the host's queues", other.main)


def describe(tasks: Iterable[Any], conf: Any, route: Callable[[Any], Any], refused: dict[str, str]) -> dict[str, Any]:
    """Returns what `build` reports."""
    def name_of(queue: Any) -> str:
        return str(getattr(queue, "name", queue))

    read = [name_of(queue) for queue in getattr(conf, "task_queues", None) or ()]  # a worker reads only these, if any

    def queue(task: Any) -> str:
        """Returns "" if only the callers name the task's queue."""
        try:
            found = name_of(route(task) or conf.task_default_queue)
        except Exception:  # the application's router needs a call's arguments
            found = name_of(conf.task_default_queue)
        return "" if read and found not in read and found == conf.task_default_queue else found

    described = [{"name": task.name, "queue": queue(task), "refused": refused.get(task.name, ""),
                  "function": getattr(task, "__wrapped__", None) or getattr(task, "run", None)} for task in tasks]
    return {
        "tasks": described, "queues": sorted({*read, *(task["queue"] for task in described)} - {""}),
        "broker": conf.broker_url or "", "backend": conf.result_backend or "", "refused_names": [],
    }

"""Applies an application's settings to its tasks, and says which options a handler cannot follow."""

import logging
from typing import Any

from ._send import check_serializer
from ._task import Task
from .exceptions import NotSupported

DEFAULT_TIMEOUT = 30  # of a handler, in seconds

INHERITED = {
    "acks_late": "task_acks_late", "ignore_result": "task_ignore_result", "priority": "task_default_priority",
    "rate_limit": "task_default_rate_limit", "serializer": "task_serializer",
    "soft_time_limit": "task_soft_time_limit", "time_limit": "task_time_limit", "track_started": "task_track_started",
}
WITHOUT_EFFECT = {
    "rate_limit": "set the handler's rate",
    "time_limit": "set the handler's timeout",
    "priority": "give urgent tasks their own queue",
    "exchange": "name the queue",
    "routing_key": "name the queue",
    "compression": "remove it, because a compressed message becomes a dead letter",
}


def configure(task: Task, conf: Any) -> None:
    annotations = conf.task_annotations or {}
    if not isinstance(annotations, dict):
        raise NotSupported("task_annotations as a list", "write one dict")
    for key, value in (annotations.get(task.name, {}) | annotations.get("*", {})).items():
        name = key.removeprefix("@")  # it marks a decorator
        setattr(type(task), name, value if name == key else value(getattr(type(task), name)))
    for option, setting in INHERITED.items():
        if getattr(task, option) is None:
            setattr(task, option, conf.get(setting))
    task.on_bound(task.app)


def check(task: Task, conf: Any) -> None:
    """Refuses what a task cannot have."""
    check_serializer(task.serializer, task.name)
    if conf.result_backend not in (None, "", "disabled") and not task.ignore_result:
        raise NotSupported("a result backend", f"nobody would get the result of {task.name}; remove the backend, "
                           "or set task_ignore_result = True")
    if getattr(task, "pydantic", False):
        raise NotSupported("pydantic=True", f"let {task.name} validate its arguments")


def warn(tasks: list[Task], conf: Any) -> None:
    for option, instead in WITHOUT_EFFECT.items():
        if having := [task for task in tasks if getattr(task, option, None)]:
            logging.warning("%s of %s has no effect; %s", option, some(having), instead)
    if having := [task for task in tasks if float(task.soft_time_limit or 0) >= DEFAULT_TIMEOUT]:
        logging.warning("soft_time_limit of %s takes effect only if the handler's timeout is longer", some(having))
    if conf.task_always_eager:
        logging.warning("task_always_eager has no effect: delay sends a message; call the task as a function instead")
    if conf.task_compression:
        logging.warning("task_compression has no effect; %s", WITHOUT_EFFECT["compression"])


def some(tasks: list[Task]) -> str:
    names = ", ".join(task.name for task in tasks[:5])
    return f"{names} and {len(tasks) - 5} more" if len(tasks) > 5 else names

"""Applies an application's settings to its tasks, and says which options a handler cannot follow."""

from typing import Any

from _celery import NEEDS_CELERY
from _celery.sending import check_serializer

from ._task import Task
from .exceptions import NotSupported

INHERITED = {
    "acks_late": "task_acks_late", "ignore_result": "task_ignore_result", "priority": "task_default_priority",
    "rate_limit": "task_default_rate_limit", "serializer": "task_serializer",
    "soft_time_limit": "task_soft_time_limit", "time_limit": "task_time_limit", "track_started": "task_track_started",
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
        raise NotSupported("a result backend", f"set ignore_result for {task.name}, or {NEEDS_CELERY}")
    if getattr(task, "pydantic", False):
        raise NotSupported("pydantic=True", f"let {task.name} validate its arguments")

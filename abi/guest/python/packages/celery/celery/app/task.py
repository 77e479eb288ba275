"""Another place from which tasks import these names."""

from _celery.request import Context

from .._task import Task

__all__ = ["Context", "Task"]

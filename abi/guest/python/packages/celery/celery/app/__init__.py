"""Another place from which tasks import these names."""

from .._app import Celery, shared_task

__all__ = ["Celery", "shared_task"]

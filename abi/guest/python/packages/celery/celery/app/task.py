"""Another place from which tasks import these names."""

from .._task import Context, Task

__all__ = ["Context", "Task"]

"""The exceptions that tasks raise and catch."""

from typing import Any, NoReturn

from _celery import NotSupported as NotSupported


class Refused:
    """Stands for such a part. Calling it, or anything in it, fails by name."""

    def __init__(self, name: str, instead: str) -> None:
        self._name, self._instead = name, instead

    def __getattr__(self, name: str) -> "Refused":
        if name.startswith("_"):
            raise AttributeError(name)
        return Refused(f"{self._name}.{name}", self._instead)

    def __call__(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise NotSupported(self._name, self._instead)

    __getitem__ = __call__


def refuse(kind: type, names: str, instead: str) -> None:
    """Gives a class these members of Celery's, as refusals."""
    for name in names.split():
        setattr(kind, name, Refused(f"{kind.__name__}.{name}", instead))


class CeleryError(Exception):
    pass


class TaskPredicate(CeleryError):
    """Says what happens to the message."""


class Retry(TaskPredicate):
    """The task runs again. `when` is seconds or a datetime."""

    def __init__(self, message: str | None = None, exc: BaseException | None = None, when: Any = None) -> None:
        super().__init__(message or "the task asked for a retry")
        self.message, self.exc, self.when = message, exc, when


class Ignore(TaskPredicate):
    """The message is acknowledged without a result."""


class Reject(TaskPredicate):
    """The broker gets the message back, or rejects it."""

    def __init__(self, reason: object = None, requeue: bool = False) -> None:
        super().__init__(reason or "the task rejected its message")
        self.reason, self.requeue = reason, requeue


class TaskError(CeleryError):
    pass


class MaxRetriesExceededError(TaskError):
    def __init__(self, *args: Any, task_args: Any = (), task_kwargs: Any = None) -> None:
        super().__init__(*args)
        self.task_args, self.task_kwargs = task_args, task_kwargs or {}


class SoftTimeLimitExceeded(Exception):
    def __str__(self) -> str:
        return f"SoftTimeLimitExceeded{self.args}"


# Nothing raises the rest, but tasks name them in `except`.


class TimeLimitExceeded(Exception):
    pass


class WorkerLostError(Exception):
    pass


class OperationalError(Exception):
    pass


class TimeoutError(TaskError):
    pass


class ImproperlyConfigured(CeleryError):
    pass

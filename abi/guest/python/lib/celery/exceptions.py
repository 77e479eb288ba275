"""The exceptions that tasks raise and catch."""

from typing import Any

import guesthand


class NotSupported(guesthand.Permanent):
    """A part of Celery that handlers do not have. autoretry_for does not retry it."""

    def __init__(self, what: str, instead: str) -> None:
        super().__init__(f"{what} is not supported: {instead}")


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
    pass


# Nothing raises the rest, but tasks name them in `except`.


class SoftTimeLimitExceeded(Exception):
    pass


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

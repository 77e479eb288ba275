"""Runs the installed Celery. Its tasks, signals, workflows and result backends are its own. Only its worker and its
connection to the broker are replaced."""

from collections.abc import Callable
from functools import wraps
from typing import Any, ClassVar
from uuid import NAMESPACE_OID, uuid4, uuid5

from guesthand import attribute

from ..request import Request
from ..timing import run_name

tasks: dict[str, Any] = {}  # of all applications, since a module is one worker


class Run(Request):
    """The request of the current message, as the host sees it. The task gets Celery's own."""

    current: ClassVar["Run | None"] = None
    ids = 0  # how many it has made
    chord: Any = None
    failed = False  # Celery has made a result for its failure

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.started: set[str] = set()  # the ids of the tasks that wait for the end of this run
        self.cohorts: dict[str, str] = {}  # it can add to these; by their chord's group, the outermost first
        self.output: dict[str, Any] = {}  # what the host or a chord reads in place of the plain result


def new_id() -> str:
    """A durable run that is repeated gives its tasks the same ids."""
    run = Run.current
    if not run:
        return str(uuid4())
    run.ids += 1
    # A producer may use an id again, and a stored success is never replaced.
    sent = attribute("header.Guesthand-Results") and attribute("enqueued_at")
    return str(uuid5(NAMESPACE_OID, f"{run.id}/{run.ids}/{run.retries}/{run.replaced_task_nesting}/{sent}{run_name()}"))


def around(kind: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Replaces a method with a function that gets the real one as its first argument."""
    real = getattr(kind, name)

    @wraps(real)
    def method(*args: Any, **kwargs: Any) -> Any:
        return wrapper(real, *args, **kwargs)
    setattr(kind, name, method)

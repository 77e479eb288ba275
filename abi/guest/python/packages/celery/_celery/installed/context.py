"""Makes Celery's request from a message."""

from typing import Any

from .. import named
from ..request import PROTOCOL
from ..wire import decode, header, header_values
from . import Run, results, tasks

Context = named("celery.app.task.Context")

FIELDS = (*PROTOCOL - {"retries", "ignore_result"}, "correlation_id", "delivery_info", "hostname")


class Retries:
    """request.retries. It asks the host each time, because the count changes within a durable run."""

    def __get__(self, request: Any, kind: Any = None) -> int:
        run = Run.current
        return run.retries if run and request and request.id == run.id else 0


def request_of(task: Any, run: Run) -> dict[str, Any]:
    request: dict[str, Any] = run.headers | {name: getattr(run, name) for name in FIELDS}
    stamps = header_values().get("stamps") or decode((request["stamps"] or "{}").encode())
    request.update(args=run.args, kwargs=run.kwargs, properties={"correlation_id": request["id"]},
                   stamps=stamps, stamped_headers=list(stamps) or None, ignore_result=ignores_result(task),
                   replaced_task_nesting=int(request["replaced_task_nesting"] or 0))
    return request


def ignores_result(task: Any) -> bool:
    """A producer can overrule a task's ignore_result only if the host stores results. The handler may lack a grant."""
    asked = (header("ignore_result") or "").lower()
    return asked == "true" or bool(task.ignore_result and not (asked == "false" and results.host_stores()))


class LazyContext(Context):  # type: ignore[misc, valid-type]
    """Becomes the current message's request on first use. Most tasks never ask for it."""

    def __init__(self) -> None:
        pass

    def __getattribute__(self, name: str) -> Any:
        self.__class__ = Context
        if run := Run.current:
            Context.__init__(self, request_of(tasks[run.task], run) | vars(self), called_directly=False, _protected=1)
        return getattr(self, name)

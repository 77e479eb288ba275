"""Calls a task without Celery's tracer if that has nothing to do. In fresh memory it costs about a millisecond."""

from typing import Any

from .. import named
from ..wire import VALUES, header
from . import Run
from .context import LazyContext, ignores_result

trace, signals, Task = named("celery.app.trace"), named("celery.signals"), named("celery.Task")
task_stack = named("celery._state")._task_stack

HOOKS = "__call__", "before_start", "on_success", "on_retry", "on_failure", "after_return"
RECEIVERS = [getattr(signals, "task_" + name).receivers for name in ("prerun", "postrun", "success")]

has_backend: dict[str, bool] = {}  # by the names of the tasks that have no hook, wrapper or limit


def register(task: Any, tracer: Any) -> None:
    hooked = any(getattr(type(task), hook) is not getattr(Task, hook) or hook in vars(task) for hook in HOOKS)
    changed = any(getattr(function, "__globals__", {}).get("__package__") != "celery.app"
                  for function in (tracer, *(getattr(Task, hook) for hook in HOOKS)))
    if not (hooked or changed or task.soft_time_limit) and type(task.app.loader).__module__.startswith("celery."):
        has_backend[task.name] = not isinstance(task.backend, named("celery.backends.base.DisabledBackend"))


def fits(task: Any, run: Run) -> bool:
    backend = has_backend.get(run.task)
    if backend is None or any(RECEIVERS) or run.state or header("expires") or header("eta"):
        return False
    return "timelimit" not in (header(VALUES) or "") and (not backend or ignores_result(task))


def call(task: Any, run: Run, ending: Any) -> tuple[Any, Any]:
    """Returns what the tracer would: the value, and an `ending` if the task has raised an exception."""
    request = LazyContext()
    task_stack.push(task)
    task.request_stack.push(request)
    try:
        return task.run(*run.args, **run.kwargs), None
    except (trace.Ignore, trace.Reject) as e:
        return None, ending("IGNORED", e)
    except Exception as e:
        end = ending("RETRY" if isinstance(e, trace.Retry) else "FAILURE", e)
        end.handle_error_state(task, request)
        return None, end
    finally:
        task.request_stack.pop()
        task_stack.pop()

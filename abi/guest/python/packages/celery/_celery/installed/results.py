"""Adapts Celery's result backends. If the queue has the key results, the host stores what a run on Redis ends with."""

from typing import Any

import guesthand

from .. import OVERRIDABLE, NotSupported, named, progress
from ..wire import header
from . import Run, around

ENDS = "SUCCESS", "FAILURE", "REVOKED", "RETRY"


def backend_of(real: Any, app: Any) -> Any:
    """Tasks that ignore their results also run if the backend cannot."""
    if str(app.conf.result_backend).startswith("rpc"):
        why = "rpc needs a connection to the broker"
    else:
        try:
            return adapt(real(app))
        except (ImportError, AttributeError, named("celery.exceptions.ImproperlyConfigured")) as e:
            why = f"it cannot load ({e})"
    backend = named("celery.backends.base.DisabledBackend")(app)
    backend.refusal = why
    return backend


def is_redis(backend: Any) -> bool:
    return any(kind.__module__ == "celery.backends.redis" for kind in type(backend).__mro__)


def host_stores() -> bool:
    return header("Guesthand-Results") == "host"


def host_counts(backend: Any) -> bool:
    """The host can count a producer's chord only in Redis, with results in JSON that is not compressed."""
    return (header("Guesthand-Chords") == "host" and is_redis(backend) and backend.serializer == "json"
            and isinstance(backend.encode(None), str))


def adapt(backend: Any) -> Any:
    def store(real: Any, task_id: Any, result: Any, state: str, traceback: Any = None, request: Any = None,
              **options: Any) -> Any:
        run = Run.current
        if run and run.resent and state == "RETRY" and host_stores():  # it could overwrite the new message's result
            return result
        # The backend reads the results of a chord that it counts itself before this run ends.
        counts_itself = run and run.chord and run.group not in run.cohorts and not host_counts(backend)
        if run and state in ENDS and host_stores() and not counts_itself:
            value = backend.encode(backend._get_result_meta(result, state, traceback, request) | {"task_id": task_id})
            seconds = getattr(backend, "failure_expires", backend.expires) if state == "FAILURE" else backend.expires
            if isinstance(value, str):  # and not compressed
                key = backend.get_key_for_task(task_id).decode()
                run.output.setdefault("results", []).append({"key": key, "value": value, "seconds": seconds or 0})
                return result
        return real(task_id, result, state, traceback, request=request, **options)

    if is_redis(backend):
        around(backend, "_store_result", store)
    return backend


def check_reachable(task: Any) -> None:
    """Without this, each retry would repeat the task's work and then fail to store its result."""
    if not is_redis(task.backend) or host_stores():
        return
    try:
        task.backend.client.ping()
    except Exception as e:
        raise guesthand.Retry("the result backend cannot be reached; name its broker in the queue's key results, "
                              "or allow it in the handler's tcp") from e


def apply_overrides(app: Any) -> None:
    for name in OVERRIDABLE:
        if app.namespace and name in app.conf.changes and name not in app._preconf_set_by_auto:
            app.conf[f"{app.namespace.rstrip('_')}_{name}".upper()] = app.conf.changes[name]


def check(task: Any) -> None:
    why = getattr(task.backend, "refusal", None)
    if why and not task.ignore_result:
        raise NotSupported("this result backend", f"{why}; use another, or set ignore_result for {task.name}")


def wait(real: Any, result: Any, *args: Any, **options: Any) -> Any:
    awaited = [part.id for part in getattr(result, "results", [result])]
    awaited += [parent.id for parent in getattr(result, "_parents", list)()]
    if Run.current and not Run.current.started.isdisjoint(awaited):
        raise NotSupported("waiting for a task that this one has started",
                           "it is sent when this one ends; use a chain or a chord", catchable=True)
    return real(result, *args, **options)


def then(real: Any, result: Any, callback: Any, on_error: Any = None, weak: bool = False) -> Any:
    """A new group would subscribe to its results. That needs a connection, so it is left to a task that waits."""
    return result.on_ready.then(callback, on_error) if Run.current else real(result, callback, on_error, weak)


def iter_native(real: Any, group: Any, *args: Any, **options: Any) -> Any:
    if Run.current:
        for part in group.results:
            if not hasattr(part, "results"):
                part.backend.add_pending_result(part, weak=True)
    return real(group, *args, **options)


def update_state(real: Any, task: Any, task_id: Any = None, state: Any = None, meta: Any = None, **options: Any) -> Any:
    if Run.current and task_id in (None, Run.current.id):
        progress.report(state, meta)
    return real(task, task_id, state, meta, **options)


def install() -> None:
    around(named("celery.Task"), "update_state", update_state)
    module = named("celery.result")
    for kind, name in (module.AsyncResult, "get"), (module.ResultSet, "join"), (module.ResultSet, "join_native"):
        around(kind, name, wait)
    around(module.AsyncResult, "then", then)
    around(module.ResultSet, "iter_native", iter_native)
    # A group would subscribe to the results of its tasks, which cannot arrive during this run.
    around(named("celery.canvas.group"), "_apply_tasks",
           lambda real, group, tasks, producer, app, barrier, **options: real(group, tasks, producer, app, **options))

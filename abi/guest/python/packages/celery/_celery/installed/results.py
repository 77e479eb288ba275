"""Adapts Celery's result backends."""

from typing import Any

from .. import OVERRIDABLE, NotSupported, named
from . import Run, around


def backend_of(real: Any, app: Any) -> Any:
    """Tasks that ignore their results also run if the backend cannot."""
    if str(app.conf.result_backend).startswith("rpc"):
        why = "rpc needs a connection to the broker"
    else:
        try:
            return real(app)
        except (ImportError, AttributeError, named("celery.exceptions.ImproperlyConfigured")) as e:
            why = f"it cannot load ({e})"
    backend = named("celery.backends.base.DisabledBackend")(app)
    backend.refusal = why
    return backend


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


def install() -> None:
    module = named("celery.result")
    for kind, name in (module.AsyncResult, "get"), (module.ResultSet, "join"), (module.ResultSet, "join_native"):
        around(kind, name, wait)
    # A group would subscribe to the results of its tasks, which cannot arrive during this run.
    around(named("celery.canvas.group"), "_apply_tasks",
           lambda real, group, tasks, producer, app, barrier, **options: real(group, tasks, producer, app, **options))

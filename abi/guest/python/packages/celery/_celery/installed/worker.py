"""Starts the application as `celery worker` does."""

import logging
import os
from collections.abc import Callable
from types import ModuleType
from typing import Any

from guesthand import Message, _host, attribute

from .. import NotSupported, declare, named, options
from ..sending import check_serializer
from . import chords, new_id, results, tasks, tracing, transport

celery, signals, state = named("celery"), named("celery.signals"), named("celery._state")

NEVER_SENT = "worker_ready", "worker_shutting_down", "heartbeat_sent", "task_received", "task_unknown", "task_rejected"


class Worker:
    """The sender of the signals of the start."""

    hostname = "guesthand"
    pool_cls = "solo"

    def __init__(self, app: Any) -> None:
        self.app = app


def is_task(value: Any) -> bool:
    return issubclass(type(value), celery.Task | celery.local.Proxy)


def has_tasks() -> bool:
    return any(finalizer.__module__ != "celery.app.builtins" for finalizer in state._on_app_finalizers)


def start(script: ModuleType) -> Callable[[Message], Any]:
    app = application(script)
    app.set_current()
    worker = Worker(app)
    results.apply_overrides(app)
    import_tasks(app)
    named("celery.app.trace.setup_worker_optimizations")(app, worker.hostname)
    send_signals(worker)
    named("celery.canvas").uuid = new_id
    transport.patch_canvas(named("celery.canvas"))
    results.install()
    chords.install(app)
    for other in *(set(state._get_active_apps()) - {app}), app:  # the last one's tasks count
        tasks.update(other.tasks)
        prepare(other)
        options.warn_of_broker(app, other, other.conf.broker_url)
    check_tasks()
    declare_settings(app)
    declare.application(tracing.own_tasks.values(), app.conf, queue_of)
    return tracing.start(app)


def application(script: ModuleType) -> Any:
    """Returns the one that `celery -A` would take. A script with only tasks gets the current one."""
    names = vars(script)
    for value in names.get("app"), names.get("celery"), *names.values():
        if issubclass(type(value), celery.Celery):  # isinstance would wake lazy objects
            return value
    return state.get_current_app()


def import_tasks(app: Any) -> None:
    if not os.environ.get("DJANGO_SETTINGS_MODULE"):
        app.loader.init_worker()
        return
    # Celery's checks would stop at a view that cannot load, and it would close the connections in the image.
    fixup = named("celery.fixups.django.DjangoWorkerFixup")
    fixup.validate_models = fixup.install = lambda self: None
    django = named("_celery.django")
    django.setup()
    app.loader.init_worker()
    django.run_checks()
    if attribute("start.instances") in ("reuse", "worker"):
        tracing.cleanups.append(django.close_spent_connections)


def send_signals(worker: Worker) -> None:
    app, conf = worker.app, worker.app.conf
    signals.celeryd_init.send(worker.hostname, instance=worker, conf=conf, options={})
    signals.worker_init.send(worker)
    log = {"loglevel": logging.INFO, "logfile": None, "format": conf.worker_log_format, "colorize": False}
    if not signals.setup_logging.send(None, **log):
        signals.after_setup_logger.send(None, logger=logging.root, **log)
        signals.after_setup_task_logger.send(None, logger=logging.getLogger("celery.task"), **log)
    signals.celeryd_after_setup.send(worker.hostname, instance=worker, conf=conf)
    for step in *app.steps["worker"], *app.steps["consumer"]:
        if step in app.steps["consumer"] or hasattr(named(step), "start"):
            logging.warning("Celery's bootstep %s is not started in a handler", step)
        else:
            named(step)(worker)  # such a step only connects signals
    app.loader.init_worker_process()
    signals.worker_process_init.send(None)
    stops = () if attribute("worker") is not None else ("worker_process_shutdown", "worker_shutdown")
    for name in *NEVER_SENT, *stops:
        if getattr(signals, name).receivers:
            logging.warning("Celery's signal %s is never sent in a handler", name)


def prepare(app: Any) -> None:
    """Makes what Celery leaves to the first use, so that the image has it."""
    app.amqp.create_task_message = app.amqp.as_task_v2
    for name in "AsyncResult", "GroupResult", "backend", "producer_pool", "timezone":
        getattr(app, name)
    for name in "router", "send_task_message":
        getattr(app.amqp, name)


def declare_settings(app: Any) -> None:
    """Tells the host what it needs to restore the tasks of dead workers, and to store results without a run."""
    settings = {"visibility_timeout": (app.conf.broker_transport_options or {}).get("visibility_timeout")}
    if results.is_redis(app.backend):
        settings["result_prefix"] = app.backend.get_key_for_task("id").decode().partition("celery-task-meta-")[0]
    for name, value in settings.items():
        if value:  # an older host does not know the call, and does without
            _host.call_start(b"run_declare", f"celery.{name}".encode(), str(value).encode(), 0)


def check_tasks() -> None:
    own = [task for task in tasks.values() if not task.__module__.startswith(("celery.", "_celery."))]
    tracing.own_tasks.update({task.name: task for task in own})
    if not own:
        raise Exception("the script imports celery, but has no task and no function handle")
    for task in own:
        try:
            check_serializer(task.serializer, task.name)
            results.check(task)
        except NotSupported as e:
            tracing.refused[task.name] = str(e)
    options.warn(own, tracing.refused)


def queue_of(task: Any) -> Any:
    return getattr(task, "queue", None) or task.app.amqp.router.route({}, task.name, task_type=task).get("queue")


def describe() -> dict[str, Any]:
    return options.describe(tracing.own_tasks.values(), state.get_current_app().conf, queue_of, tracing.refused)

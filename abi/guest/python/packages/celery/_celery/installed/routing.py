"""Finds the host's queue for a task that Celery has routed."""

from typing import Any

import guesthand

from .. import NotSupported, named
from . import around, tasks


class Default(str):
    """A setting that the application has not made."""


def patch_defaults(module: Any) -> None:
    module.DEFAULTS["task_default_queue"] = module._OLD_DEFAULTS["CELERY_DEFAULT_QUEUE"] = Default("celery")


def patch_router(module: Any) -> None:
    around(module.Router, "route", route)


def route(real: Any, router: Any, options: Any, name: str, args: Any = (), kwargs: Any = None,
          task_type: Any = None) -> Any:
    """Keeps the module's own tasks on the current queue, unless the application names one."""
    here = guesthand.attribute("queue")
    if here and here != "celery" and name in tasks and isinstance(router.app.conf.task_default_queue, Default):
        wanted = options, router.lookup_route(name, args, kwargs or {}, options, task_type) or {}
        if not any(map(names_destination, wanted)):
            options = options | {"queue": named("kombu.Queue")(here)}
    return real(router, options, name, args, kwargs, task_type)


def names_destination(options: Any) -> bool:
    return isinstance(options, str) or any(options.get(key) for key in ("queue", "exchange"))


def queue_for(app: Any, task: str, exchange: Any, routing_key: str, declared: list[Any]) -> str:
    """The host has no exchanges, so the bindings in task_queues decide."""
    exchange = getattr(exchange, "name", exchange)
    if not exchange:
        return str(routing_key)
    bound = [queue for queue in app.amqp.queues.values()
             if queue.exchange and queue.exchange.name == exchange and queue.routing_key == routing_key]
    for queue in declared:
        if queue in bound or queue.name != app.conf.task_default_queue:
            return str(queue.name)
    if not declared or len(bound) != 1:
        raise NotSupported("sending by exchange or routing_key", f"name the queue of {task}")
    return str(bound[0].name)

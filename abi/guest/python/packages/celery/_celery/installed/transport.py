"""Takes the place of Celery's connection to the broker."""

import logging
from contextlib import nullcontext
from typing import Any, NoReturn

from .. import NotSupported, named, timing
from ..request import PROTOCOL
from ..sending import check_serializer, publish
from ..wire import PRIORITY
from . import Run, around, chords, new_id, results, tasks
from .routing import queue_for

kombu = named("kombu")
BaseTransport = named("kombu.transport.base.Transport")

# The host has its own delay. The others would copy arguments and the machine's name into the headers.
LEFT_OUT = "eta", "argsrepr", "kwargsrepr", "origin", "lang"


def refuse_connection() -> NoReturn:
    raise NotSupported("a connection to the broker", "only the host talks to it; use delay or send_task")


class Transport(BaseTransport):  # type: ignore[misc, valid-type]
    """Libraries may ask what kind of broker there is."""

    driver_type = driver_name = "guesthand"

    def establish_connection(self) -> NoReturn:
        refuse_connection()


class Producer:
    serializer = "json"
    connection = kombu.Connection(transport=Transport)

    def __init__(self, app: Any) -> None:
        self.app = app

    def publish(self, body: Any, exchange: Any = "", routing_key: str = "", headers: Any = None,
                **options: Any) -> None:
        if "task" not in (headers or {}):
            if routing_key == "task.sent":  # an event for monitors
                return
            refuse_connection()
        run, name = Run.current, headers["task"]
        check_serializer(options.get("serializer"), name)
        lines = chords.membership(body[2]["chord"] and headers["group"], body[2]["chain"])
        if options.get("priority"):
            lines[PRIORITY] = str(options["priority"])
        queue = queue_for(self.app, name, exchange, routing_key, options.get("declare") or [])
        try:
            waits = publish(run, queue, body, needed(headers), headers.get("eta"), name in tasks, lines)
        except TypeError as e:
            raise named("kombu.exceptions.EncodeError")(e) from e
        if run and waits:
            run.started.add(headers["id"])


def needed(headers: dict[str, Any]) -> dict[str, Any]:
    """Leaves out the headers of the protocol that have their default."""
    def is_default(name: str, value: Any) -> bool:
        if name in ("group_index", "ignore_result"):
            return value is None
        return name in PROTOCOL and (not value or value == [None, None])
    return {name: value for name, value in headers.items() if name not in LEFT_OUT and not is_default(name, value)}


def patch_app(module: Any) -> None:
    app = module.Celery
    app._connection = lambda *args, **options: Producer.connection.clone()
    app.producer_or_acquire = app.default_producer = lambda self, producer=None: nullcontext(Producer(self))
    app.oid = app.thread_oid = "guesthand"  # the address for replies
    around(app, "_get_backend", results.backend_of)
    around(app, "_get_backend", lambda real, self: chords.adapt(real(self)))
    module.uuid = new_id
    named("celery._state")._set_task_join_will_block(True)
    logging.getLogger("celery.utils.functional").setLevel(logging.INFO)  # it logs a line of code for each task


def patch_canvas(module: Any) -> None:
    def in_one_batch(real: Any, *args: Any, **options: Any) -> Any:
        return timing.together(Run.current, lambda: real(*args, **options))
    around(module.group, "apply_async", in_one_batch)
    around(module._chord, "run", in_one_batch)


def patch_control(module: Any) -> None:
    def broadcast(control: Any, command: str, arguments: Any = None, *args: Any, **options: Any) -> None:
        if command == "revoke" and not arguments["task_id"]:
            return
        raise NotSupported(f"Celery.control.{command}",
                           "use guesthand cancel, pause and status, or let a task check whether it is still wanted")
    module.Control.broadcast = broadcast

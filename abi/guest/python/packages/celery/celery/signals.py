"""The signals of a worker's start and of a task's run."""

import logging
from collections.abc import Callable
from typing import Any

from guesthand import _host

Receiver = Callable[..., Any]


class Signal:
    used = False  # any signal has a receiver

    def __init__(self, name: str, sent: bool = True) -> None:
        self.name, self.sent = name, sent
        self.receivers: list[tuple[Any, Any, Receiver]] = []  # its dispatch_uid or itself, its sender, and itself

    def connect(self, receiver: Receiver | None = None, sender: Any = None, dispatch_uid: Any = None,
                **options: Any) -> Receiver:
        if receiver is None:
            return lambda function: self.connect(function, sender, dispatch_uid)
        if not self.sent:
            logging.warning("Celery's signal %s is never sent in a handler", self.name)
        Signal.used = True
        if all(entry[:2] != (dispatch_uid or receiver, sender) for entry in self.receivers):
            self.receivers.append((dispatch_uid or receiver, sender, receiver))
        return receiver

    def disconnect(self, receiver: Receiver | None = None, sender: Any = None, dispatch_uid: Any = None) -> None:
        self.receivers = [entry for entry in self.receivers if entry[:2] != (dispatch_uid or receiver, sender)]

    def send(self, sender: Any, **named: Any) -> None:
        for _, wanted, receiver in self.receivers:
            try:
                if wanted is None or wanted == sender:
                    receiver(signal=self, sender=sender, **named)
            except Exception:  # as in Celery, a receiver cannot fail the task
                logging.exception("a receiver of %s has failed", self.name)


before_task_publish = Signal("before_task_publish")
after_task_publish = Signal("after_task_publish")
worker_init = Signal("worker_init")
worker_process_init = Signal("worker_process_init")
_stops = isinstance(_host.attribute("worker"), bytes)  # only such an instance does
worker_process_shutdown = Signal("worker_process_shutdown", sent=_stops)
worker_shutdown = Signal("worker_shutdown", sent=_stops)
task_prerun = Signal("task_prerun")
task_success = Signal("task_success")
task_retry = Signal("task_retry")
task_failure = Signal("task_failure")
task_postrun = Signal("task_postrun")


def __getattr__(name: str) -> Signal:
    if name.startswith("_"):
        raise AttributeError(name)
    return Signal(name, sent=False)

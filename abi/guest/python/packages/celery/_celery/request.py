"""What a message says about its task, and what the run has done so far."""

from collections.abc import Callable
from functools import cached_property
from typing import Any

import guesthand

from .wire import CHORD, PRIORITY, VALUES, decode, header, header_values

# The headers of the protocol. All others are the producer's own.
PROTOCOL = frozenset("lang task id shadow eta expires group group_index retries timelimit root_id parent_id argsrepr "
                     "kwargsrepr origin ignore_result replaced_task_nesting stamped_headers stamps".split())
# How the headers of the host and of the broker begin.
FOREIGN = ("guesthand-", VALUES.lower(), PRIORITY.lower(), CHORD.lower(), "nats-",
           "x-death", "x-first-death-", "x-last-death-", "x-delivery-count", "x-acquired-count")


class Context:
    """The request of a task that was called as a function."""

    called_directly = True
    is_eager = False
    args: Any = None
    kwargs: Any = None
    callbacks = errbacks = chain = chord = reply_to = None
    retry: Any = None  # it takes place even if the task catches it
    sent = 0  # how many tasks this one has started
    unsent = False  # some of them wait for the end of the run
    retrying = False  # Task.retry is sending the task again
    restarts = False  # the call of Task.retry has named something to change
    resent = False  # its retry is a new message
    state = b""  # of the message, when the run began

    def get(self, name: str, default: Any = None) -> Any:
        return getattr(self, name, default)

    def update(self, *args: Any, **kwargs: Any) -> None:
        vars(self).update(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        if name not in PROTOCOL and name not in FIELDS:
            raise AttributeError(name)
        return 0 if name == "retries" else None


def own_headers(message: guesthand.Message) -> dict[str, Any]:
    values = header_values()
    typed = {name.lower() for name in values}
    texts = {name: value for name, value in message.headers.items() if name.lower() not in typed}
    return {name: value for name, value in (texts | values).items()
            if name not in PROTOCOL and not name.lower().startswith(FOREIGN)}


FIELDS: dict[str, Callable[[guesthand.Message], Any]] = {
    "id": lambda message: header("id") or message.id,
    "correlation_id": lambda message: header("id") or message.id,
    "root_id": lambda message: header("root_id") or header("id") or message.id,
    "retries": lambda message: int(header("retries") or 0) + message.failures,
    "timelimit": lambda message: header_values().get("timelimit") or [None, None],
    "group_index": lambda message: (index := header("group_index")) and int(index),
    "ignore_result": lambda message: header("ignore_result") == "true",
    "hostname": lambda message: "guesthand",
    "headers": own_headers,
    "delivery_info": lambda message: {"exchange": "", "routing_key": message.queue,
                                      "priority": int(header(PRIORITY) or 0),
                                      "redelivered": message.stalls + message.interruptions > 0},
}


class Request(Context):
    """The request of a message. It asks the host each time, because the counts change within a durable run."""

    called_directly = False

    def __init__(self, task: str, message: guesthand.Message, args: Any, kwargs: Any, state: bytes) -> None:
        self.task = task
        self.message = message
        self.args = args
        self.kwargs = kwargs
        self.state = state

    @cached_property
    def _changes(self) -> dict[str, Any]:
        """What earlier retries have changed besides the arguments."""
        body = decode(self.state or b"[]")
        return body[2] if len(body) == 3 else {}

    @cached_property
    def headers(self) -> Any:
        return self._changes["headers"] if "headers" in self._changes else self.as_sent("headers")

    def as_sent(self, name: str) -> Any:
        return FIELDS[name](self.message) if name in FIELDS else header(name)

    def __getattr__(self, name: str) -> Any:
        if self.state and name in self._changes:
            return self._changes[name]
        if name in FIELDS or name in PROTOCOL:
            return self.as_sent(name)
        if name in self.headers:
            return self.headers[name]
        return ("headers" not in self._changes and header(name)) or super().__getattr__(name)

    def __repr__(self) -> str:
        return f"<Context: { {name: self.get(name) for name in ('task', 'args', 'kwargs', *FIELDS)} }>"

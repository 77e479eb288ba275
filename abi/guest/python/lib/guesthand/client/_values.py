"""What the client takes and returns, and its form in the API."""

from __future__ import annotations

import json
import os
import time
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal

from ._errors import ClientError, Invalid

Priority = Literal["high", "normal", "low"]
Wire = dict[str, Any]

# A request ends after this many messages, or before it has this many bytes of payloads and headers.
BATCH_MESSAGES = 1000
BATCH_BYTES = 4 << 20

TICKET = "Guesthand-Ticket"
RESULT = "Guesthand-Result"

_to_json = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode


@dataclass
class Message:
    """A message to send."""

    job: str
    payload: Any = None  # bytes and text are sent as they are, other values as JSON
    delay: float | timedelta = 0
    key: str = ""  # the broker drops a second message with the same key and job
    priority: Priority | None = None
    headers: Mapping[str, str] | None = None
    id: str = ""  # the default is a new UUID
    result: bool = True  # False: the application will not wait for the result, so the hosts need not keep it


@dataclass
class Sent:
    """Names a message. To ask about it in another process, make one from its queue, id, job and ticket.

    Queue and id alone name the latest message with that id.
    """

    queue: str
    id: str  # of a duplicate: the first message's, or "" if that is not known
    duplicate: bool = False
    error: ClientError | None = None  # in ClientError.sent: why the broker has not confirmed this message
    job: str = field(default="", compare=False)
    ticket: str = field(default="", compare=False)  # tells it from others with its id; "" if its result is not kept


class Result(bytes):
    """What a handler has returned."""

    @property
    def text(self) -> str:
        return self.decode()

    def json(self) -> Any:
        return json.loads(self)


@dataclass
class Progress:
    """The last report of a run."""

    fraction: float | None
    text: str


@dataclass
class Status:
    """The state of a message. On some brokers, a message is unknown until its first run."""

    state: Literal["waiting", "running", "succeeded", "dead", "rejected", "cancelled", "merged", "unknown"]
    progress: Progress | None
    result: Result | None  # after a success
    error: str  # of its last run
    reason: str = ""  # erased or gone, if no run has made it cancelled or unknown


@dataclass
class Cohort:
    """The state of messages that are counted together."""

    id: str
    queue: str
    state: Literal["open", "sealed", "done", "cancelling", "cancelled", "expired"]
    total: int
    waiting: int
    succeeded: int
    dead: int
    cancelled: int
    ended: bool
    closing_id: str  # the id of the message `then`, once it is sent
    reason: str = ""  # erased, if `then` is gone with its customer


@dataclass
class Member:
    """A message of a cohort."""

    number: int  # from 0, in the order of adding
    id: str
    state: Literal["waiting", "succeeded", "dead", "cancelled"]
    result: Result
    error: str
    too_large: bool  # the result was not kept
    reason: str = ""  # erased, if only the number and the state are left


@dataclass
class TreeFailure:
    """A message of a tree whose last run has failed."""

    queue: str
    job: str
    id: str
    state: Literal["dead", "rejected", "waiting", "running"]
    error: str


@dataclass
class Tree:
    """The state of everything that follows from a message. It is failed as soon as one is dead or rejected."""

    state: Literal["running", "failed", "cancelled", "succeeded", "unknown"]
    ended: bool  # no message waits or runs
    total: int
    waiting: int
    running: int
    succeeded: int
    dead: int
    rejected: int
    cancelled: int
    merged: int
    failures: list[TreeFailure]  # up to 100: the dead and rejected ones, and then the ones that wait for a retry
    silent: list[str]  # the hosts that did not answer
    missing: list[str]  # other reasons why the counts may be wrong
    unknown: int = 0  # the messages that have ended without a record
    reason: str = ""  # why: erased or gone


def read_tree(wire: Wire) -> Tree:
    counts = ("total", "waiting", "running", "succeeded", "dead", "rejected", "cancelled", "merged", "unknown")
    return Tree(
        state=wire["state"], ended=wire["ended"], **{name: wire.get(name, 0) for name in counts},
        failures=[TreeFailure(m["queue"], m["job"], m["id"], m["state"], m.get("error", "")) for m in wire["failures"]],
        silent=wire.get("silent", []), missing=wire.get("missing", []), reason=wire.get("reason", ""),
    )


def new_id() -> str:
    """Returns a UUID of version 7, like the ids that a host makes."""
    now, random = f"{time.time_ns() // 1_000_000:012x}", os.urandom(9).hex()
    return f"{now[:8]}-{now[8:]}-7{random[:3]}-8{random[3:6]}-{random[6:]}"


def seconds(duration: float | timedelta) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def encode(value: Any) -> bytes:
    if value is None:
        return b""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    try:
        return (value if isinstance(value, str) else _to_json(value)).encode()
    except (TypeError, ValueError) as e:
        raise Invalid(f"encode as JSON: {e}") from e


def to_wire(message: Message, trace: Mapping[str, str]) -> Wire:
    if not message.job:
        raise Invalid("the message has no job")
    wire: Wire = {"job": message.job, "payload_base64": b64encode(encode(message.payload)).decode()}
    if message.priority is not None:
        if message.priority not in ("high", "normal", "low"):
            raise Invalid(f"{message.priority!r} is not a priority; use high, normal or low")
        wire["priority"] = message.priority
    if message.delay:
        try:
            wire["not_before"] = datetime.fromtimestamp(time.time() + seconds(message.delay)).astimezone().isoformat()
        except (TypeError, ValueError, OverflowError, OSError) as e:
            raise Invalid(f"{message.delay!r} is not a delay; use seconds or a timedelta") from e
    if trace or message.headers:
        wire["headers"] = {name: [str(value)] for name, value in {**trace, **(message.headers or {})}.items()}
    if not message.result:
        wire.setdefault("headers", {})[RESULT] = ["none"]
    if key := message.key or _header(wire, "Guesthand-Key"):
        wire["key"] = key
    if id := message.id or _header(wire, "Guesthand-Id") or _header(wire, "ce-id"):
        wire["id"] = id
    return wire


def _header(wire: Wire, name: str) -> str:
    return next((values[0] for own, values in wire.get("headers", {}).items() if own.lower() == name.lower()), "")


def stamp(wire: Wire) -> tuple[str, str]:
    """Returns a text that only this send has, and the message's ticket.

    The text becomes the ticket if the result is to be kept, and the id if the message has none.
    """
    fresh = new_id()
    wire.setdefault("id", fresh)
    if _header(wire, RESULT) == "none":
        return fresh, ""
    others = {name: values for name, values in wire.get("headers", {}).items() if name.lower() != TICKET.lower()}
    wire["headers"] = {**others, TICKET: [fresh]}
    return fresh, fresh


def batches(messages: Iterable[Message], trace: Mapping[str, str]) -> Iterator[list[Wire]]:
    batch: list[Wire] = []
    total = 0
    for message in messages:
        wire = to_wire(message, trace)
        size = len(wire["payload_base64"]) + len(str(wire.get("headers", "")))
        if len(batch) == BATCH_MESSAGES or (batch and total + size > BATCH_BYTES):
            yield batch
            batch, total = [], 0
        batch.append(wire)
        total += size
    if batch:
        yield batch


def _result(wire: Wire) -> Result:
    return Result(b64decode(wire["result_base64"]) if wire.get("result_base64") else wire.get("result", "").encode())


def read_status(wire: Wire) -> Status:
    state, runs, dead = wire["state"], wire["runs"], wire["dead"]
    progress = (wire["now"] or {}).get("progress")
    return Status(
        state=state,
        progress=None if progress is None else Progress(progress.get("fraction"), progress.get("text", "")),
        result=_result(runs[0]) if state == "succeeded" else None,
        error=(runs and runs[0]["error"]) or (dead and dead[0]["reason"]) or "",
        reason=wire.get("reason", ""),
    )


def read_cohort(wire: Wire) -> Cohort:
    names = "id", "queue", "state", "total", "waiting", "succeeded", "dead", "cancelled"
    texts = {name: wire.get(name, "") for name in ("closing_id", "reason")}
    return Cohort(**{name: wire[name] for name in names}, ended="ended" in wire, **texts)


def read_members(wire: Wire) -> tuple[list[Member], int]:
    """Returns a page of members, and the number at which the next page begins, or 0."""
    members = [
        Member(m["number"], m.get("id", ""), m["state"], _result(m), m.get("error", ""), m.get("too_large", False),
               m.get("reason", ""))
        for m in wire["items"]
    ]
    return members, wire.get("next", 0)

"""The client."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from importlib import import_module
from math import ceil, inf
from operator import itemgetter
from typing import Any, overload
from urllib.parse import urlencode

from . import _values
from ._backend import Backend
from ._batch import Batch
from ._errors import ClientError, Conflict, Failed, Forbidden, Invalid, NotFound, Timeout
from ._hosts import Host, Hosts, Request, segment
from ._transaction import AsyncTransaction, Cursor, Insert
from ._values import Cohort, Member, Message, Priority, Progress, Result, Sent, Status, Tree, Wire, seconds

LONG_POLL = 20  # how long a host holds a question about the end of a message
SHORT_POLL = 0.5  # the interval of questions about progress


def current_trace() -> dict[str, str]:
    """Returns the headers of OpenTelemetry's current span, if the application uses OpenTelemetry."""
    headers: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        import_module("opentelemetry.propagate").inject(headers)
    return headers


class Client(Backend):
    """Sends messages through the HTTP API. Threads and forked processes can share one.

    urls:      hosts that share a broker. The default is GUESTHAND_URL, with commas, or else http://127.0.0.1:7070.
    token:     needs the role send for messages and schedules. The default is GUESTHAND_TOKEN.
    timeout:   how long a host may be silent.
    retry_for: how long a request without an answer is repeated.
    auto_keys: if False, messages without a key get none. The broker stores less, but a repeat can double them.
    trace:     returns the headers of the current trace.
    schema:    that of the postgres broker, for send_tx.
    """

    def __init__(
        self, urls: str | Sequence[str] = (), token: str | None = None, *, timeout: float = 10, retry_for: float = 30,
        auto_keys: bool = True, trace: Callable[[], Mapping[str, str]] = current_trace, schema: str = "guesthand",
    ) -> None:
        urls = urls or os.environ.get("GUESTHAND_URL") or "http://127.0.0.1:7070"
        if isinstance(urls, str):
            urls = urls.split(",")
        if token is None:
            token = os.environ.get("GUESTHAND_TOKEN", "")
        self._hosts = Hosts([Host(url, token, timeout) for url in urls], retry_for)
        self._auto_keys = auto_keys
        self._keyless: set[str] = set()  # the queues whose broker has no keys
        self._trace = trace
        self._schema = schema

    def close(self) -> None:
        """Closes idle connections."""
        for host in self._hosts.all:
            host.close()

    def send(
        self, queue: str, job: str, payload: Any = None, *, delay: float | timedelta = 0, key: str = "",
        priority: Priority | None = None, headers: Mapping[str, str] | None = None, id: str = "", result: bool = True,
    ) -> Sent:
        """Returns when the broker has confirmed the message. After a lost answer, sends it again under the same key."""
        return self.send_many(queue, [Message(job, payload, delay, key, priority, headers, id, result)])[0]

    def send_many(self, queue: str, messages: Iterable[Message]) -> list[Sent]:
        """Sends in batches, and stops after one with an error. Messages beyond the error's `sent` were not sent."""
        sent: list[Sent] = []
        try:
            for wire in _values.batches(messages, self._trace()):
                batch = Batch(queue, wire, self._auto_keys and queue not in self._keyless)
                sent += batch.sent
                batch.send(self._hosts)
                if batch.keyless:
                    self._keyless.add(queue)
        except ClientError as e:
            e.sent = sent
            raise
        return sent

    @overload
    def send_tx(  # type: ignore[overload-overlap]
        self, cursor: AsyncTransaction, queue: str, message: Message
    ) -> Awaitable[Sent]: ...

    @overload
    def send_tx(self, cursor: Cursor | object, queue: str, message: Message) -> Sent: ...

    def send_tx(self, cursor: object, queue: str, message: Message) -> Sent | Awaitable[Sent]:
        """Sends inside a transaction on the database of a postgres broker. It calls no host.

        cursor is a cursor, connection or session of psycopg, psycopg2, Django, asyncpg or SQLAlchemy, but not a pool.
        If it is asynchronous, await the result.
        """
        return self._send_tx(cursor, queue, message)

    def _send_tx(self, cursor: object, queue: str, message: Message) -> Sent | Awaitable[Sent]:
        return Insert(self._schema, queue, _values.to_wire(message, self._trace()), seconds(message.delay)).send(cursor)

    def status(self, sent: Sent) -> Status:
        """Returns the state of a message now."""
        return self._status(sent, 0, inf)

    def _status(self, sent: Sent, wait: float, deadline: float, follows: bool = False) -> Status:
        plain = Request("GET", f"/v1/messages/-?strict=true&{_query(sent)}")
        # Only the first try waits: a host with too many waiting requests still answers a plain one.
        first = [Request("GET", f"{plain.path}&wait={ceil(wait * 1000)}ms", wait=wait)] if wait > 0 else []

        def attempt(host: Host) -> Status:
            request = first.pop() if first else plain
            return host.ask(request, lambda wire: _read_fate(wire, follows and request is plain))

        return self._hosts.repeat(attempt, deadline, max(0, wait))

    def wait(
        self, sent: Sent, timeout: float | timedelta = 300, on_progress: Callable[[Progress], object] | None = None
    ) -> Result:
        """Returns the result of a message, after any retries. Raises Failed if it ends in another way, or Timeout.

        A merged message has the result of the one that runs in its place.
        """
        deadline = time.monotonic() + seconds(timeout)
        last = None
        while True:
            asked = time.monotonic()
            now = self._status(sent, min(SHORT_POLL if on_progress else LONG_POLL, deadline - asked), deadline, True)
            if now.result is not None:
                return now.result
            if now.state in ("dead", "rejected", "cancelled", "merged") or now.reason:
                raise Failed(f"message {sent.id} is {now.state}: {now.error or now.reason or 'it has no result'}")
            if on_progress and now.progress and now.progress != last:
                last = now.progress
                on_progress(last)
            self._pause(asked + SHORT_POLL / 2, deadline, f"message {sent.id} is still {now.state}")

    def _pause(self, until: float, deadline: float, state: str) -> None:
        if time.monotonic() >= deadline:
            raise Timeout(f"the time to wait is over, and {state}")
        time.sleep(max(0, min(until, deadline) - time.monotonic()))

    def cancel(self, sent: Sent) -> None:
        """Stops or removes a message. Raises Conflict if it has ended in another way."""
        request = Request("POST", f"/v1/queues/{segment(sent.queue)}/messages/-/cancel?{_query(sent)}")
        try:
            self._hosts.ask(request, itemgetter("state"))
        except (Conflict, NotFound):
            if self.status(sent).state != "cancelled":  # an earlier try may have cancelled it
                raise

    def tree(self, sent: Sent) -> Tree:
        """Returns the state of a message's tree now. Raises Conflict if it has no ticket, and its id fits several."""
        return self._hosts.ask(Request("GET", f"/v1/tree?{_query(sent)}"), _values.read_tree)

    def cancel_tree(self, sent: Sent) -> None:
        """Stops all messages of a message's tree, also the ones that are sent later."""
        self._hosts.ask(Request("POST", f"/v1/tree/cancel?{_query(sent)}"), itemgetter("tree"))

    def signal(self, queue: str, name: str, payload: Any = None) -> list[str]:
        """Sends a signal to the durable handlers of a queue. Returns the ids of the messages that were waiting."""
        if not name:
            raise Invalid("the signal has no name")
        path = f"/v1/queues/{segment(queue)}/signals/-?{urlencode({'name': name})}"
        return self._hosts.ask(Request("POST", path, payload), lambda wire: list(wire["waited"]))

    def open_cohort(
        self, queue: str, *, then: Message | None = None, name: str = "", key: str = "",
        timeout: float | timedelta = 0, hold: bool = False,
    ) -> Cohort:
        """Opens a cohort. Add its members, and then seal it. The same key opens the same cohort.

        `then` is sent when all members have ended, and its delay counts from then. With `hold`, dead letters hold it
        back until they are replayed.
        """
        body: Wire = {"queue": queue, "name": name, "key": key or _values.new_id(), "hold": hold}
        if then:
            body["then"] = wire = _values.to_wire(then, self._trace())
            if (delay := seconds(then.delay or 0)) > 0:
                wire.setdefault("headers", {})["Guesthand-Cohort-Delay"] = [str(ceil(delay * 1000))]
        if timeout:
            body["timeout"] = f"{ceil(seconds(timeout) * 1000)}ms"
        return self._hosts.ask(Request("POST", "/v1/cohorts", body), _values.read_cohort)

    def add_members(self, id: str, messages: Iterable[Message]) -> int:
        """Sends messages as members of a cohort, and returns their number. They cannot have a key."""
        added = 0
        try:
            for wire in _values.batches(messages, self._trace()):
                body = {"key": _values.new_id(), "messages": wire}
                self._hosts.ask(Request("POST", f"/v1/cohorts/{segment(id)}/messages", body), itemgetter("count"))
                added += len(wire)
        except ClientError as e:
            e.added = added
            raise
        return added

    def seal_cohort(self, id: str) -> Cohort:
        """Says that all members are added. Only then can the cohort be done."""
        return self._hosts.ask(Request("POST", f"/v1/cohorts/{segment(id)}/seal"), _values.read_cohort)

    def cancel_cohort(self, id: str) -> Cohort:
        """Cancels the members that have not ended."""
        return self._hosts.ask(Request("POST", f"/v1/cohorts/{segment(id)}/cancel"), _values.read_cohort)

    def cohort(self, id: str) -> Cohort:
        """Returns the state of a cohort now."""
        return self._hosts.ask(Request("GET", f"/v1/cohorts/{segment(id)}"), _values.read_cohort)

    def wait_cohort(self, id: str, timeout: float | timedelta = 300) -> Cohort:
        """Returns a cohort when it has ended in any way, or raises Timeout."""
        deadline = time.monotonic() + seconds(timeout)
        while not (now := self.cohort(id)).ended:
            self._pause(time.monotonic() + SHORT_POLL, deadline, f"cohort {id} is still {now.state}")
        return now

    def members(self, id: str, state: str = "") -> Iterator[Member]:
        """Yields the members of a cohort, optionally only in one state."""
        start = 0
        while True:
            path = f"/v1/cohorts/{segment(id)}/members?{urlencode({'state': state, 'from': start})}"
            page, following = self._hosts.ask(Request("GET", path), _values.read_members)
            yield from page
            if following <= start:
                return
            start = following


def _query(sent: Sent) -> str:
    """Names the message outside the path, where an id such as ".." would get lost."""
    if not sent.id:
        raise Invalid("the message has no id; this broker does not name the first message of a duplicate")
    names = {"id": sent.id, "queue": sent.queue, "job": sent.job, "ticket": sent.ticket}
    return urlencode({name: value for name, value in names.items() if value or name == "queue"})


def _read_fate(wire: Wire, waits_later: bool) -> Status:
    if wire.get("redacted"):
        raise Forbidden("the token needs the role send to see results")
    status = _values.read_status(wire)
    if status.state == "dead" and wire.get("timed_out") and not wire["dead"]:
        status.state = "waiting"  # it was replayed
    if status.state == "merged" and waits_later and wire.get("merged_into"):
        status.state = "waiting"  # a request that waits goes on to the other message
    return status

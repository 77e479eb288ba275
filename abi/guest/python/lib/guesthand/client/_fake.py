"""A client for the application's tests."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from ._client import Client
from ._errors import Conflict, NotFound, Timeout, Unsupported
from ._hosts import Host, Hosts, Request
from ._transaction import is_async, refuse_pool
from ._values import TICKET, Message, Result, Sent, Wire, encode, new_id


@dataclass
class Recorded:
    """A message that a FakeClient has taken."""

    queue: str
    job: str
    payload: Result
    id: str
    key: str
    priority: str | None
    not_before: datetime | None
    headers: dict[str, str]
    cohort: str  # the id of its cohort, if it is a member
    state: str = "waiting"  # or succeeded, dead, cancelled
    _ticket: str = field(default="", repr=False, compare=False)
    _outcome: Wire = field(default_factory=lambda: {"error": ""}, repr=False)


class FakeClient(Client):
    """Records calls in `messages` and `signals`. It needs neither a host nor a database, and never sleeps."""

    def __init__(self) -> None:
        self._host = FakeHost()
        super().__init__(self._host.url, "", auto_keys=False)
        self._hosts = Hosts([self._host], retry_for=0)
        self.messages = self._host.messages
        self.signals = self._host.signals

    def handle(self, job: str, handler: Callable[[Recorded], Any]) -> None:
        """Makes later messages of a job end at once: with the handler's result, or as dead letters if it raises."""
        self._host.handlers[job] = handler

    def _send_tx(self, cursor: object, queue: str, message: Message) -> Sent | Awaitable[Sent]:
        """Records the message at once, even if the transaction is rolled back later."""
        refuse_pool(cursor)

        async def send() -> Sent:
            return self.send_many(queue, [message])[0]

        return send() if is_async(cursor) else self.send_many(queue, [message])[0]

    def _pause(self, until: float, deadline: float, state: str) -> None:
        raise Timeout(f"{state}; give its job a result with FakeClient.handle")


class FakeHost(Host):
    """Answers requests from memory."""

    def __init__(self) -> None:
        super().__init__("http://fake.invalid", "", 0)
        self.messages: list[Recorded] = []
        self.signals: list[tuple[str, str, Result]] = []  # queue, name and payload
        self.handlers: dict[str, Callable[[Recorded], Any]] = {}
        self._cohorts: dict[str, Wire] = {}  # by key

    def exchange(self, request: Request, body: bytes) -> tuple[int, bytes]:
        url = urlsplit(request.path)
        query = dict(parse_qsl(url.query))
        kind, _, rest = unquote(url.path).removeprefix("/v1/").partition("/")
        name, _, verb = rest.partition("/")
        answer: Wire
        if kind not in ("queues", "messages", "tree", "cohorts"):
            raise Unsupported("a FakeClient has only messages, signals and cohorts; test this call with a host")
        if verb == "signals/-":
            self.signals.append((name, query["name"], Result(body)))
            answer = {"waited": []}
        elif kind == "tree":
            answer = self._tree(self._latest(query["queue"], query["id"], query.get("ticket")), cancel=name == "cancel")
        elif "id" in query:
            answer = self._message(query["queue"], query["id"], query.get("ticket"), cancel=verb == "messages/-/cancel")
        elif kind == "cohorts":
            answer = self._cohort(name or self._open(request.body), verb, query.get("state"), request.body)
        else:
            answer = {"messages": [self._take(name, wire) for wire in request.body["messages"]]}
        return 200, json.dumps(answer).encode()

    def _take(self, queue: str, wire: Wire, cohort: str = "") -> Wire:
        job, key = wire["job"], wire.get("key", "")
        first = key and next((m for m in self.messages if (m.queue, m.job, m.key) == (queue, job, key)), None)
        if first:
            return {"id": first.id, "ticket": first._ticket, "duplicate": True}
        message = Recorded(
            queue, job, Result(b64decode(wire["payload_base64"])), wire.get("id") or new_id(), key,
            priority=wire.get("priority"),
            not_before=datetime.fromisoformat(wire["not_before"]) if "not_before" in wire else None,
            headers={name: values[0] for name, values in wire.get("headers", {}).items() if name != TICKET},
            _ticket=wire.get("headers", {}).get(TICKET, [""])[0],
            cohort=cohort,
        )
        self.messages.append(message)
        if job in self.handlers:
            try:
                message._outcome["result_base64"] = b64encode(encode(self.handlers[job](message))).decode()
                message.state = "succeeded"
            except Exception as e:
                message._outcome["error"] = str(e)
                message.state = "dead"
        return {"id": message.id, "ticket": message._ticket}

    def _latest(self, queue: str, id: str, ticket: str | None) -> Recorded | None:
        named = (m for m in reversed(self.messages) if (m.queue, m.id) == (queue, id) and ticket in (None, m._ticket))
        return next(named, None)

    def _tree(self, m: Recorded | None, cancel: bool) -> Wire:
        """Has only the message itself, because the handlers of a FakeClient send nothing."""
        if m is None:
            raise NotFound("there is no such message")
        if cancel and m.state == "waiting":
            m.state = "cancelled"
        failure = {"queue": m.queue, "job": m.job, "id": m.id, "state": m.state, **m._outcome}
        state = {"waiting": "running", "dead": "failed"}.get(m.state, m.state)
        failures = [failure] if m.state == "dead" else []
        return {"tree": m.id, "state": state, "ended": state != "running", "total": 1, m.state: 1, "failures": failures}

    def _message(self, queue: str, id: str, ticket: str | None, cancel: bool) -> Wire:
        message = self._latest(queue, id, ticket)
        if message is None:
            if cancel:
                raise NotFound(f"there is no message {id}")
            return {"state": "unknown", "now": None, "runs": [], "dead": []}
        if cancel:
            if message.state != "waiting":
                raise Conflict(f"message {id} has ended")
            message.state = "cancelled"
        return {"state": message.state, "now": None, "runs": [message._outcome], "dead": []}

    def _open(self, body: Wire) -> str:
        return str(self._cohorts.setdefault(body["key"], {**body, "id": new_id(), "state": "open"})["id"])

    def _cohort(self, id: str, verb: str, state: str | None, body: Wire) -> Wire:
        cohort = next((c for c in self._cohorts.values() if c["id"] == id), None)
        if cohort is None:
            raise NotFound(f"there is no cohort {id}")
        if verb == "messages":
            if cohort["state"] != "open":
                raise Conflict(f"cohort {id} is {cohort['state']}")
            return {"count": len([self._take(cohort["queue"], wire, id) for wire in body["messages"]])}
        members = [m for m in self.messages if m.cohort == id]
        if verb == "members":
            items = [{"number": i, "id": m.id, "state": m.state, **m._outcome} for i, m in enumerate(members)]
            return {"items": [item for item in items if state in (None, item["state"])]}
        if verb == "seal" and cohort["state"] == "open":
            cohort["state"] = "sealed"
        if verb == "cancel" and "ended" not in cohort:
            for member in members:
                if member.state == "waiting":
                    member.state = "cancelled"
            self._close(cohort, "cancelled")
        counts = {s: sum(m.state == s for m in members) for s in ("waiting", "succeeded", "dead", "cancelled")}
        held = cohort["hold"] and counts["dead"]
        if cohort["state"] == "sealed" and not counts["waiting"] and not held:
            self._close(cohort, "done")
        return {**cohort, **counts, "total": len(members)}

    def _close(self, cohort: Wire, state: str) -> None:
        cohort.update(state=state, ended=True)
        if "then" in cohort:
            cohort["closing_id"] = self._take(cohort["queue"], cohort["then"])["id"]

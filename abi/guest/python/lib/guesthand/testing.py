"""Runs a handler in a unit test, with Python 3.9 or later and without guesthand:

    import unittest
    from guesthand import testing
    import handler

    class Test(unittest.TestCase):
        def test_greets(self):
            run = testing.run(handler.handle, "Ada")
            self.assertEqual((run.outcome, run.text), ("success", "Hello, Ada!"))
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any

# Gets the method, URL, headers and body of a request. Returns the status, headers and body of the response.
Server = Callable[[str, str, dict[str, str], bytes], tuple[int, Mapping[str, str], bytes]]
# Gets the text and the arguments of a statement. Returns its rows or the number of affected rows, or raises a SQLError.
Database = Callable[[str, Sequence[Any]], "Iterable[Mapping[str, Any]] | int | None"]

outcomes = {0: "success", 1: "retry", 10: "retry-after", 11: "delay", 12: "permanent", 13: "reject", 14: "pause"}
absent, not_granted, too_large, malformed, timed_out = -1, -2, -3, -5, -6


@dataclass
class Sent:
    """A message that the handler has sent."""

    queue: str
    job: str
    headers: dict[str, str]  # including Key and Delay, and Guesthand-Send after send_now
    payload: bytes


@dataclass
class Run:
    """What a run did and how it ended."""

    outcome: str = ""  # "success", "retry", "retry-after", "delay", "permanent", "reject" or "pause"
    delay: float = 0  # seconds
    error: str = ""
    result: bytes = b""
    state: bytes = b""
    sent: list[Sent] = field(default_factory=list)
    log: list[tuple[int, str]] = field(default_factory=list)  # level (-4 debug, 0 info, 4 warning, 8 error) and text
    progress: list[tuple[float | None, str]] = field(default_factory=list)
    mismatch: str = ""  # what a sample expects instead of this run, or ""
    exception: BaseException | None = field(default=None, compare=False, repr=False)  # what the handler has raised

    @property
    def text(self) -> str:
        return self.result.decode()

    def check(self) -> None:
        """Fails the test if there is a mismatch. The failure has the handler's traceback, so that a debugger's post
        mortem begins where the handler has failed."""
        if not self.mismatch:
            return
        failure = AssertionError(f"want {self.mismatch}; got {self.outcome}{self.error and ': '}{self.error}")
        if self.exception is None:
            raise failure
        from ._run import cause_of
        raise failure.with_traceback(self.exception.__traceback__) from cause_of(self.exception)


@contextmanager
def settings(*, config: Mapping[str, str] | None = None, secrets: Mapping[str, str] | None = None) -> Iterator[None]:
    """Gives settings to the code in a `with` block. Import a handler there if its top level reads them."""
    for prefix, items in ("config.", config), ("secret.", secrets):
        host.attributes = host.attributes | {prefix + name: value for name, value in (items or {}).items()}
    before = dict(os.environ)
    try:
        for name, value in {**(secrets or {}), **(config or {})}.items():
            if name and "=" not in name and "\0" not in f"{name}{value}":
                os.environ[name] = str(value)
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def samples(folder: str | os.PathLike[str] = "payloads") -> list[Path]:
    """Returns the files of the sample messages in a folder."""
    from ._kit.sample import listed
    return listed(Path(folder))


def run_sample(handle: Callable[..., Any], file: str | os.PathLike[str], **options: Any) -> Run:
    """Runs a sample as `guesthand test` does: its entry in expected.json gives the message and answers the calls. The
    options are those of `run`; a server answers if the entry has no "http". See Run.mismatch and Run.check."""
    from ._kit import sample
    return sample.run(handle, Path(file), options)


def run(handle: Callable[..., Any], payload: Any = b"", *, headers: Mapping[str, str] | None = None,
        config: Mapping[str, str] | None = None, secrets: Mapping[str, str] | None = None, state: bytes = b"",
        values: dict[Any, bytes] | None = None, server: Server | None = None, timeout: float = 30,
        signals: Mapping[str, str] | None = None, calls: Callable[[str, Any, bytes], bytes] | None = None,
        database: Database | None = None, members: Iterable[Mapping[str, Any]] | None = None,
        **attributes: Any) -> Run:
    """Runs a handler for one message, as the host does. A payload that is neither text nor bytes becomes JSON.
    `values` are what guesthand.kv reads and writes; their keys become bytes. `signals` has payloads
    by name; a wait for any other signal times out at once. `calls` gets the name, target and body of guesthand.call,
    except for the calls of kv, send and signals. `database` answers guesthand.sql, which is not granted without it;
    no SQL is run, and drivers like psycopg use their own connections. Other arguments are attributes of the message,
    such as attempt=3.

    `server` answers guesthand.fetch, urllib, requests, HTTPX, aiohttp and what is built on them. Without it, fetch is
    not granted, and the libraries reach loopback. Their other requests print a warning, or are refused if a file
    .guesthand-no-network is in the project.

    `members` make the message close a cohort: [{"result": {"total": 7}}, {"state": "dead", "error": "no stock"}]."""
    from ._run import run as run_handler
    host.cohort = None
    if members is not None:
        from ._kit.cohort import END, Cohort
        host.cohort = Cohort(members, headers or {})
        if host.cohort.end:
            headers = {**(headers or {}), END: host.cohort.end}
            payload = host.cohort.end if payload in (b"", "") else payload
    host.payload_bytes = _bytes(payload if isinstance(payload, (str, bytes)) else json.dumps(payload))
    host.attributes = {"id": "test", "job": "test", "queue": "test", "subject": attributes.get("job", "test"), "attempt": 1}
    host.attributes |= attributes | {"headers": "\n".join(headers or {})}
    host.attributes |= {"header." + name: value for name, value in (headers or {}).items()}
    host.values = {} if values is None else values
    for key in [key for key in host.values if isinstance(key, str)]:
        host.values[_bytes(key)] = _bytes(host.values.pop(key))
    host.server, host.ends = server, time.monotonic() + timeout
    host.signals, host.calls = signals or {}, calls
    host.database = database
    host.run = Run(state=state)
    with settings(config=config, secrets=secrets), ExitStack() as undo:
        if sys.platform != "wasi":  # a module has no kit, and its libraries use the host
            from ._kit import enter
            enter(host, undo)
        number = run_handler(handle, lambda error: setattr(host.run, "exception", error))
    host.run.outcome, host.run.delay = outcomes[number & 255], (number >> 8) / 1000
    return host.run


class _Host:
    """Takes the place of the host's functions."""

    payload_bytes: bytes = b""
    attributes: dict[str, Any] = {}
    values: dict[bytes, bytes] = {}
    server: Server | None = None
    signals: Mapping[str, str] = {}
    calls: Callable[[str, Any, bytes], bytes] | None = None
    database: Database | None = None
    cohort: Any = None
    ends: float = 0
    run = Run()

    def __init__(self) -> None:
        self.numbers = count(1)
        self.requests: dict[int, tuple[str, bytes]] = {}
        self.thread = threading.local()  # has the thread's latest response, and the answer to its latest call

    def payload(self) -> bytes:
        return self.payload_bytes

    def attribute(self, name: str) -> bytes | int:
        prefix, dot, rest = name.partition(".")
        if prefix == "header":
            name = next((key for key in self.attributes if key.lower() == name.lower()), name)
        value = self.attributes.get(name)
        return absent if value is None else str(value).encode()

    def remaining(self) -> int:
        return int((self.ends - time.monotonic()) * 1000)

    def result_write(self, data: Any) -> int:
        if len(self.run.result) + len(_bytes(data)) > 1 << 20:
            return too_large
        self.run.result += _bytes(data)
        return 0

    def error_write(self, text: str) -> int:
        self.run.error = text
        return 0

    def log(self, level: int, text: str) -> None:
        self.run.log.append((level, text))

    def state_read(self) -> bytes:
        return self.run.state

    def state_write(self, data: Any) -> int:
        if len(_bytes(data)) > 4096:
            return too_large
        self.run.state = _bytes(data)
        return 0

    def http_start(self, head: str, body: Any) -> int:
        if not self.server:
            return not_granted
        request = next(self.numbers)
        self.requests[request] = head, _bytes(body)
        return request

    def http_wait(self, request: int) -> int:
        head, body = self.requests.pop(request)
        first, *lines = head.partition("\n:options:")[0].split("\n")
        method, url = first.split(" ", 1)
        assert self.server
        self.thread.response = self.server(method, url, dict(line.split(": ", 1) for line in lines), body)
        return self.thread.response[0]

    def wait(self, ms: int, requests: list[int]) -> list[int]:
        if not requests:
            time.sleep(ms / 1000)
        return requests

    def cancel(self, request: int) -> None:
        del self.requests[request]

    def http_header(self, name: str) -> bytes | int:
        if name:
            return absent
        return "\n".join(f"{name}: {value}" for name, value in self.thread.response[1].items()).encode("latin-1")

    def http_body(self) -> bytes:
        return self.thread.response[2]

    def kv_get(self, key: Any) -> bytes | int:
        return self.values.get(_bytes(key), absent) if _is_key(key) else malformed

    def kv_put(self, key: Any, value: Any, ttl: int) -> int:
        if not _is_key(key):
            return malformed
        self.values[_bytes(key)] = _bytes(value)
        return 0

    def kv_create(self, key: Any, value: Any, ttl: int) -> int:
        return 1 if _bytes(key) in self.values else self.kv_put(key, value, ttl)

    def kv_delete(self, key: Any) -> int:
        if not _is_key(key):
            return malformed
        return absent if self.values.pop(_bytes(key), None) is None else 0

    def call_start(self, name: str, target: Any, body: Any, ms: int) -> int:
        answer: bytes | int
        if name == "signal_await":
            signal = _bytes(target).decode("utf-8", "replace")
            answer = _bytes(self.signals[signal]) if signal in self.signals else timed_out
        elif name in ("kv_get", "kv_delete"):
            answer = getattr(self, name)(target)
        elif name in ("kv_put", "kv_create"):
            answer = -abs(getattr(self, name)(target, body, ms))  # 1, for a key that has a value, becomes absent
        elif name == "message_send":
            answer = self.message_send(_bytes(target).decode(), body)
        elif name == "cohort_open":  # the closing message is among the sent ones
            answer = self.message_send(_bytes(target).decode(), body) or b"%024x" % len(self.run.sent)
        elif name == "cohort_members" and self.cohort:
            answer = self.cohort.answer(_bytes(target).decode())
        elif name == "cohort_members" and not self.calls:
            raise _refusal(name, not_granted, 'give the test members: the argument, or "members" in expected.json')
        elif name == "message_flush":
            answer = b""
        elif name == "run_progress":
            self.run.progress.append((float(target) if target else None, _bytes(body).decode()))
            answer = b""
        elif not name:
            answer = malformed
        else:
            answer = _bytes(self.calls(name, target, _bytes(body))) if self.calls else not_granted
        self.thread.answer = answer or b""
        return 1

    def call_wait(self, call: int) -> bytes | int:
        return self.thread.answer

    def sql(self, text: str, arguments: Sequence[Any]) -> Any:
        from . import HostError, Rows
        if not self.database:
            raise HostError("sql without the argument database of testing.run", not_granted)
        answer = self.database(text, arguments) or 0
        rows = Rows() if isinstance(answer, int) else Rows(map(dict, answer))
        rows.columns = tuple(rows[0]) if rows else ()
        rows.affected = answer if isinstance(answer, int) else len(rows)
        return rows

    def message_send(self, head: str, payload: Any) -> int:
        self.run.sent.append(_sent(head, payload))
        return 0


def _sent(head: str, payload: Any) -> Sent:
    first, *lines = head.split("\n")
    queue, job = first.split(" ")
    return Sent(queue, job, dict(line.split(": ", 1) for line in lines), _bytes(payload))


def _refusal(doing: str, code: int, why: str) -> Exception:
    from . import HostError
    error = HostError(doing, code)
    error.args = (f"{error}: {why}",)
    return error


def _bytes(data: Any) -> bytes:
    return data.encode() if isinstance(data, str) else bytes(data)


def _is_key(key: Any) -> bool:
    return 0 < len(_bytes(key)) <= 256


host = _Host()

"""The SDK for handlers in Python. A handler is a script with a function `handle`:

    import guesthand

    def handle(message):
        order = message.json()                              # not JSON: permanent
        if not order["items"]:
            raise guesthand.Permanent("no items")
        try:
            return charge(order)                            # the result of the run
        except ConnectionError as e:
            raise guesthand.RetryAfter("charge", 30) from e

The return value is the result of the run. Text and bytes are used as they are, and other values become JSON.

The host retries an ordinary exception with the backoff of its retry policy. For another outcome, raise Permanent,
Reject, RetryAfter, Delay or Pause. An outcome keeps its effect if you raise another exception `from` it. If there are
several along the causes, the outermost one counts.

`handle` can also be `async`. Then fetch_async makes several requests at the same time. The modules logging,
urllib.request and http.client work as usual, and so does print.

fetch, send, kv and sql raise a HostError "not granted" unless the host's configuration allows them for this handler.
Times are in seconds, or a timedelta."""

from __future__ import annotations

import json as _json
import sys as _sys
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta, timezone
from math import ceil
from typing import Any, Union

_host: Any  # the host's functions
try:
    import _guesthand as _host  # type: ignore
except ImportError:  # not in a handler, but in its tests
    from .testing import host as _host

_parse = _json.JSONDecoder().scan_once  # type: ignore
_encode = _json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode

Data = Union[str, bytes, bytearray, memoryview]
Seconds = Union[float, timedelta]


class Outcome(Exception):
    """An error that tells the host what to do with the message."""

    code = 1
    delay = 0  # ms

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)


class Retry(Outcome):
    """An ordinary failure. All exceptions are, so use it only to replace another outcome."""


class Permanent(Outcome):
    """A failure that a retry cannot fix. The message becomes a dead letter."""

    code = 12


class Reject(Outcome):
    """Leaves the message to the broker's own policy for rejected messages."""

    code = 13


class RetryAfter(Outcome):
    """A failure that the host retries after `delay` instead of the policy's backoff. 0 means the backoff."""

    code = 10

    def __init__(self, reason: str = "", delay: Seconds = 0) -> None:
        super().__init__(reason)
        self.delay = _ms(delay)


class Delay(RetryAfter):
    """Asks the host to run the message again after `delay`, which is at least 1 s. This is not a failure."""

    code = 11


class Pause(RetryAfter):
    """Like Delay, and this host also starts no other message of this job for so long."""

    code = 14


class HostError(Exception):
    """An error of a host call. `answer` is "not granted", "too large", "timed out" and so on."""

    def __init__(self, doing: str, code: int) -> None:
        self.code = code
        self.answer = _answers.get(code, f"host error {code}")
        super().__init__(f"{doing}: {self.answer}")


_answers = {-1: "absent", -2: "not granted", -3: "too large", -4: "not available", -5: "malformed", -6: "timed out"}


class ResponseError(Exception):
    """A response with a status of 400 or more."""

    def __init__(self, status: int) -> None:
        self.status = status
        super().__init__(f"the server answered {status}")


class Headers(Mapping[str, str]):
    """Headers by name. Upper and lower case compare as equal. Several values are joined with commas."""

    def __init__(self, lines: Iterable[tuple[str, str]]) -> None:
        self._lines: dict[str, tuple[str, str]] = {}
        for name, value in lines:
            _, before = self._lines.get(name.lower(), ("", ""))
            self._lines[name.lower()] = name, f"{before}, {value}" if before else value

    def __getitem__(self, name: str) -> str:
        return self._lines[name.lower()][1]

    def __iter__(self) -> Iterator[str]:
        return (name for name, _ in self._lines.values())

    def __len__(self) -> int:
        return len(self._lines)

    def __repr__(self) -> str:
        return repr(dict(self))


def attribute(name: str) -> str | None:
    """Returns an attribute by its name in the ABI."""
    value = _host.attribute(name)
    return value.decode("utf-8", "replace") if isinstance(value, bytes) else None


def config(name: str) -> str | None:
    """Returns a value from the handler's configuration. It also works at the top level of the script."""
    return attribute("config." + name)


def secret(name: str) -> str | None:
    """Returns a secret from the handler's configuration. At the top level of the script it returns None."""
    return attribute("secret." + name)


def section(name: str) -> bytes | None:
    """Returns a custom section of the module."""
    value = _host.attribute("section." + name)
    return value if isinstance(value, bytes) else None


def remaining() -> float:
    """Returns the seconds until the run's deadline, or until the host stops if that is earlier."""
    return _host.remaining() / 1000


class Message:
    """The current message. It cannot be used after the handler has returned."""

    _current: Message | None = None

    def __init__(self) -> None:
        Message._current = self
        self._payload: bytes | None = None

    def _attribute(self, name: str) -> str | None:
        if Message._current is not self:
            raise RuntimeError("message used after its handler returned")
        return attribute(name)

    def _number(self, name: str) -> int:
        return int(self._attribute(name) or 0)

    def _time(self, name: str) -> datetime | None:
        ms = self._number(name)
        return datetime.fromtimestamp(ms / 1000, timezone.utc) if ms else None

    @property
    def payload(self) -> bytes:
        if self._payload is None:
            self._attribute("id")
            self._payload = _host.payload()
        return self._payload

    @property
    def text(self) -> str:
        return self.payload.decode("utf-8", "replace")

    def json(self) -> Any:
        """Returns the payload, parsed as JSON. An error is permanent."""
        try:  # much faster than loads for a small payload
            text = self.payload.decode().strip(" \t\n\r")
            value, end = _parse(text, 0)
            if end == len(text):
                return value
        except (ValueError, StopIteration, RecursionError):
            pass  # loads explains the error, and knows other encodings
        try:
            return _json.loads(self.payload)
        except (ValueError, RecursionError) as e:
            raise Permanent(f"decode the payload: {e}") from None

    def write(self, value: Any) -> None:
        """Appends to the result, which the host uses if the run succeeds."""
        _check("write the result", _host.result_write(_data(value)))

    @property
    def id(self) -> str:
        """The id of the message. It is the same in every run."""
        return self._attribute("id") or ""

    @property
    def job(self) -> str:
        return self._attribute("job") or ""

    @property
    def queue(self) -> str:
        return self._attribute("queue") or ""

    @property
    def subject(self) -> str:
        """The NATS subject or routing key of the message, or else the job that it names."""
        return self._attribute("subject") or ""

    @property
    def attempt(self) -> int:
        """The number of this run, starting at 1. The next four count how earlier runs ended."""
        return self._number("attempt")

    @property
    def failures(self) -> int:
        return self._number("failures")

    @property
    def delays(self) -> int:
        return self._number("delays")

    @property
    def stalls(self) -> int:
        return self._number("stalls")

    @property
    def interruptions(self) -> int:
        return self._number("interruptions")

    @property
    def max_attempts(self) -> int:
        """The most failures that the message may have, or 0 if there is no limit."""
        return self._number("max_attempts")

    @property
    def enqueued_at(self) -> datetime | None:
        """The time when the message was sent, or None if it is unknown."""
        return self._time("enqueued_at")

    @property
    def deadline(self) -> datetime | None:
        """The time when the host will stop this run. See remaining()."""
        return self._time("deadline")

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of the message."""
        return self._attribute("traceparent")

    @property
    def cohort(self) -> str | None:
        """The id of the cohort that the message is a member of."""
        return self._attribute("header.Guesthand-Cohort")

    @property
    def ended_cohort(self) -> dict[str, Any] | None:
        """For a closing message: its cohort's id, name, state, total, waiting, succeeded, dead and cancelled."""
        return _json.loads(self._attribute("header.Guesthand-Cohort-End") or "null")

    @property
    def headers(self) -> Headers:
        """The message's headers, each with its first value."""
        names = (self._attribute("headers") or "").split("\n")
        return Headers((name, attribute("header." + name) or "") for name in names if name)

    @property
    def state(self) -> bytes:
        """What this run or an earlier run of this message has stored, or b"". Set it to store up to 4 KiB for the
        next run, which may be on another host. The host keeps the state if the run ends in a retry, a delay or a
        pause."""
        self._attribute("id")
        return _host.state_read()

    @state.setter
    def state(self, value: Any) -> None:
        self._attribute("id")
        _check("write the state", _host.state_write(_data(value)))


class Response:
    """The response to a request."""

    def __init__(self, status: int, url: str = "") -> None:
        self.status = status
        location = _host.http_header(":location")
        self.url = location.decode() if isinstance(location, bytes) else url  # after redirects
        lines = [line for line in _host.http_header("").decode("latin-1").split("\n") if line[:1] != ":"]
        self.headers = Headers((name, value) for name, colon, value in (line.partition(": ") for line in lines) if colon)
        self.body: bytes = _host.http_body()

    @property
    def ok(self) -> bool:
        """True if the status is 200 to 299."""
        return 200 <= self.status < 300

    @property
    def text(self) -> str:
        """The body in the charset that its Content-Type names, or else in UTF-8."""
        charset = self.headers.get("Content-Type", "").lower().partition("charset=")[2]
        try:
            return self.body.decode(charset.replace(",", ";").partition(";")[0].strip("\"' ") or "utf-8", "replace")
        except LookupError:  # servers also write names like "binary"
            return self.body.decode("utf-8", "replace")

    def json(self) -> Any:
        try:
            return _json.loads(self.body)
        except UnicodeDecodeError:
            if "\ufffd" in self.text:  # the stated charset does not fit either
                raise
            return _json.loads(self.text)

    def check(self) -> Response:
        """Returns the response if the status is below 400. For 429 and 503 with a Retry-After header, it raises a
        RetryAfter. For other statuses it raises a ResponseError, which is an ordinary failure."""
        if self.status < 400:
            return self
        seconds = self.headers.get("Retry-After", "")  # the host converts this header to whole seconds
        if seconds.isdigit() and self.status in (429, 503):
            raise RetryAfter(f"the server answered {self.status}", int(seconds))
        raise ResponseError(self.status)


def _request(url: str, method: str, headers: Mapping[str, str] | None, body: Data, json: Any, follow: bool) -> int:
    """Starts a request and returns its id."""
    lines = dict(headers or {})
    if json is not None:
        body = _data(json if not isinstance(json, str) else _json.dumps(json))
        if not any(name.lower() == "content-type" for name in lines):
            lines["Content-Type"] = "application/json"
    doing = f"{method} {url}"
    start, mark, query = doing.partition("?")
    query = query.replace('"', "%22").replace("<", "%3C").replace(">", "%3E")  # the host encodes the rest
    head = _head(doing, start + mark + query, lines) + ("" if follow else "\n:options: manual")
    return _check(doing, _host.http_start(head, body))


def _response(request: int, method: str, url: str) -> Response:
    status = _host.http_wait(request)
    if unfinished := _sys.modules.get(__name__ + "._unfinished"):  # only handlers have it
        unfinished.answered(f"{method} {url}", status)
    return Response(_check(f"{method} {url}", status), url)


def fetch(url: str, *, method: str = "GET", headers: Mapping[str, str] | None = None, body: Data = b"",
          json: Any = None, timeout: Seconds | None = None, follow_redirects: bool = True) -> Response:
    """Makes an HTTP request and waits for the response. `json` is a value to send as JSON instead of a body. After
    `timeout`, it raises a HostError "timed out"."""
    request = _request(url, method, headers, body, json, follow_redirects)
    if timeout is not None and not _host.wait(min(2**31 - 1, _ms(timeout)), [request]):
        _host.cancel(request)
        raise HostError(f"{method} {url}", -6)
    return _response(request, method, url)


async def fetch_async(url: str, *, method: str = "GET", headers: Mapping[str, str] | None = None, body: Data = b"",
                      json: Any = None, timeout: Seconds | None = None, follow_redirects: bool = True) -> Response:
    """Like fetch, but other tasks continue while it waits. The host sends up to 16 requests at the same time:

        pages = await asyncio.gather(*map(guesthand.fetch_async, urls))
    """
    from asyncio import TimeoutError, get_running_loop, wait_for
    loop: Any = get_running_loop()
    async with loop.requests:
        request = _request(url, method, headers, body, json, follow_redirects)
        try:
            await wait_for(loop.response(request), None if timeout is None else max(1, _ms(timeout)) / 1000)
        except TimeoutError:
            raise HostError(f"{method} {url}", -6) from None
        return _response(request, method, url)


def send(queue: str, job: str, payload: Any = b"", *, key: str | None = None, delay: Seconds = 0,
         headers: Mapping[str, str] | None = None, priority: str | None = None, cohort: str | None = None) -> None:
    """Passes a message to the host, which sends it if this run succeeds. If the run fails, it is dropped.
    The priority is "high", "normal" or "low". With the id of a cohort, the message becomes a member."""
    lines = dict(headers or {})
    if key:
        lines["Key"] = key
    if cohort:
        lines["Guesthand-Cohort"] = cohort
    if priority:
        lines["Guesthand-Priority"] = priority
    if delay:
        lines["Delay"] = f"{_ms(delay)}ms"
    doing = f"send to {queue}"
    from . import _side
    _side.tell()
    _check(doing, _host.message_send(_head(doing, f"{queue} {job}", lines), _data(payload)))


def send_now(queue: str, job: str, payload: Any = b"", *, key: str | None = None, delay: Seconds = 0,
             headers: Mapping[str, str] | None = None, priority: str | None = None, cohort: str | None = None) -> None:
    """Like `send`, but returns when the broker has confirmed the message. It stays sent however the run ends, so a
    retry may send it again; a durable run does not."""
    send(queue, job, payload, key=key, delay=delay, headers={**(headers or {}), "Guesthand-Send": "now"},
         priority=priority, cohort=cohort)
    _flush()


def _flush() -> bool:
    """Returns False if the host has no message to send, or sends the messages later."""
    try:
        call("message_flush")
    except HostError as e:
        if e.answer != "absent":
            raise
        return False
    return True


def open_cohort(queue: str, job: str, payload: Any = b"", *, name: str = "", timeout: Seconds = 0, hold: bool = False,
                cohort: str | None = None, headers: Mapping[str, str] | None = None, priority: str | None = None) -> str:
    """Opens a cohort if this run succeeds, and returns its id for `send`. The arguments describe the closing message,
    which is sent when all members have ended, or after `timeout` (7 days). With `hold`, it also waits until dead
    letters are replayed. With `cohort`, the closing message is a member of that other cohort."""
    settings = {"Cohort-Name": name, "Cohort-Timeout": f"{_ms(timeout)}ms", "Cohort-Hold": "true" if hold else "",
                "Guesthand-Cohort": cohort, "Guesthand-Priority": priority}
    lines = {**(headers or {}), **{key: value for key, value in settings.items() if value}}
    return call("cohort_open", target=_head("cohort_open", f"{queue} {job}", lines), body=payload).decode()


class Member:
    """A member of a cohort. `state` is "waiting", "succeeded", "dead" or "cancelled"."""

    def __init__(self, item: Mapping[str, Any]) -> None:
        self._item = item
        self.number: int = item["number"]
        self.state: str = item["state"]
        self.id: str = item.get("id", "")
        self.job: str = item.get("job", "")
        self.error: str = item.get("error", "")

    @property
    def result(self) -> bytes:
        """The result of its successful run. One over 1 MiB is not kept, and raises a HostError "too large"."""
        if self._item.get("too_large"):
            raise HostError(f"the result of member {self.number}", -3)
        if "result_base64" in self._item:
            from binascii import a2b_base64
            return a2b_base64(self._item["result_base64"])
        return self._item.get("result", "").encode()

    def json(self) -> Any:
        """Returns the result, parsed as JSON, or None if it is empty."""
        return _json.loads(self.result or b"null")


def cohort_members(cohort: str, state: str = "") -> Iterator[Member]:
    """Yields the members of the cohort that this message closes or belongs to, in the order in which they were added."""
    start = 0
    while start is not None:
        page = _json.loads(call("cohort_members", target=f"{cohort} {start} {state}".rstrip()))
        yield from map(Member, page["items"])
        start = page.get("next")


def call(name: str, *, target: Data = "", body: Any = b"", time: Seconds = 0) -> bytes:
    """Makes a call of any capability that the host has, and returns its answer. abi/ABI.md lists the names, and says
    what the arguments mean for each. All tasks stand still meanwhile."""
    answer = _host.call_wait(_check(name, _host.call_start(name, target, _data(body), _ms(time))))
    if not isinstance(answer, bytes):
        raise HostError(name, answer)
    return answer


def progress(fraction: float | None, text: str = "") -> None:
    """Reports how far the run is, for the API, `guesthand send --wait` and the dashboard. fraction goes from 0 to 1, and
    is None if it is not known. The host keeps 256 bytes of the text."""
    target = "" if fraction is None else f"{fraction:.6f}"  # a sum of parts may be a little over 1
    if target and not 0 <= float(target) <= 1:
        raise ValueError(f"progress: the fraction must be from 0 to 1, and is {fraction}")
    _host.call_start("run_progress", target, str(text).encode(errors="replace"), 0)  # only an older host refuses it


def await_signal(name: str, timeout: Seconds) -> str | None:
    """Waits until `guesthand signal` or the API sends the signal with this name, and returns its payload, or None after
    the timeout. The handler must be durable. The whole script stands still meanwhile, and needs no worker."""
    try:
        return call("signal_await", target=name, time=timeout).decode("utf-8", "replace")
    except HostError as e:
        if e.code == -6:
            return None
        raise HostError(f"await {name}", e.code) from None


class SQLError(Exception):
    """An error that PostgreSQL reports. `sqlstate` is its code, such as "23505" for a unique violation. `detail` and
    `constraint` can be empty."""

    def __init__(self, message: str, sqlstate: str = "", detail: str = "", constraint: str = "") -> None:
        self.message, self.sqlstate, self.detail, self.constraint = message, sqlstate, detail, constraint
        super().__init__(f"{message} (SQLSTATE {sqlstate})")


class Rows(list[dict[str, Any]]):
    """The rows of a result, each by the names of its columns."""

    columns: tuple[str, ...] = ()
    affected = 0  # how many rows the statement has inserted, changed, deleted or selected


def sql(text: str, /, *arguments: Any) -> Rows:
    """Runs one statement in the handler's database. $1, $2 and so on in the text stand for the arguments:

        for row in guesthand.sql("SELECT name FROM products WHERE price < $1", 10):
            print(row["name"])

    Arguments and results are None, bool, int, float, Decimal, str, bytes, UUID, date, datetime, dict (JSON) and list
    (an array or JSON). Other types of PostgreSQL are text. All calls use one connection, so a transaction is
    sql("BEGIN"), its statements, and sql("COMMIT"). An error of the statement is a SQLError."""
    from ._sql import run
    return run(text, arguments)


class _KV:
    """Values by key. A key has up to 256 bytes. Each handler has its own keys, which all hosts share."""

    def get(self, key: Data) -> bytes | None:
        value = _host.kv_get(key)
        if value == -1:
            return None
        if not isinstance(value, bytes):
            raise HostError("kv get", value)
        return value

    def put(self, key: Data, value: Any, ttl: Seconds = 0) -> None:
        _check("kv put", _host.kv_put(key, _data(value), _ms(ttl)))

    def create(self, key: Data, value: Any, ttl: Seconds = 0) -> bool:
        """Stores a value if the key does not exist, and returns whether it did. If several runs try this at the
        same time, on any hosts, only one of them gets True."""
        return _check("kv create", _host.kv_create(key, _data(value), _ms(ttl))) == 0

    def delete(self, key: Data) -> bool:
        """Deletes a key, and returns whether it existed."""
        answer = _host.kv_delete(key)
        return answer != -1 and _check("kv delete", answer) == 0


kv = _KV()


def _check(doing: str, code: int) -> int:
    if code < 0:
        raise HostError(doing, code)
    return code


def _ms(time: Seconds) -> int:
    """Rounds up to whole milliseconds, and limits them so that the outcome's number can hold them."""
    seconds = time.total_seconds() if isinstance(time, timedelta) else time
    return max(0, ceil(min(1 << 44, round(seconds * 1000, 3))))


def _data(value: Any) -> Data:
    if isinstance(value, (str, bytes, bytearray, memoryview)):
        return value
    return _encode(value)


def _head(doing: str, first: str, headers: Mapping[str, str]) -> str:
    """Joins a first line and headers. It refuses line breaks, because they could add other headers."""
    lines = [first, *(f"{name}: {value}" for name, value in headers.items())]
    if any("\n" in line or "\r" in line for line in lines) or any(":" in name for name in headers):
        raise HostError(doing, -5)
    return "\n".join(lines)

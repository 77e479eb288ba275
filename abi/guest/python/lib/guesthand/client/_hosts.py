"""Requests to several hosts, with repeats."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection, IncompleteRead
from math import inf
from typing import Any, TypeVar
from urllib.parse import quote, urlsplit

from ._errors import BY_STATUS, BadAnswer, Invalid, Refused, TooLarge, Unavailable
from ._values import Wire, encode

T = TypeVar("T")

MAX_REQUEST = 32 << 20  # the host's limit for a body
MAX_ANSWER = 256 << 20
MAX_IDLE = 4  # connections to one host
IDLE_SECONDS = 0.5  # a busy host closes connections after an idle second
FIRST_PAUSE = 0.02  # between two tries; it doubles up to a second


@dataclass
class Request:
    method: str
    path: str
    body: Any = None
    wait: float = 0  # how long the host may hold the answer back
    form: str = ""  # the Content-Type of a body with a module


def segment(name: str) -> str:
    """Escapes a name for a path. An empty one becomes a name that the host reports as unknown."""
    return quote(name or " ", safe="")


class Host:
    """One address, with its idle connections. Threads can share it."""

    def __init__(self, url: str, token: str, timeout: float) -> None:
        self._idle: list[tuple[HTTPConnection, int, float]] = []  # with the process and the time of its last use
        self.url = url.strip().rstrip("/")
        try:
            self._parts = urlsplit(self.url)
            valid = self._parts.scheme in ("http", "https") and self._parts.hostname and self._parts.port != 0
        except ValueError:
            valid = False
        if not valid:
            raise Invalid(f"{url!r} is not the URL of a host; write http://127.0.0.1:7070")
        if not (token.isascii() and token.isprintable()):
            raise Invalid("the token has a line break or another character that is not printable ASCII")
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._timeout = timeout

    def ask(self, request: Request, read: Callable[[Wire], T]) -> T:
        """Makes a request once, and returns what `read` makes of its JSON."""
        body = encode(request.body)
        if len(body) > MAX_REQUEST and not request.form:
            raise TooLarge(f"the request has {len(body)} bytes, but a host takes at most {MAX_REQUEST}")
        status, text = self.exchange(request, body)
        kind = Unavailable if status >= 500 else BY_STATUS.get(status, BadAnswer)
        try:
            answer = json.loads(text)
            if status == 507:
                error = Unavailable(answer["error"]["text"])
                error._lasting = True  # the store has no room, and all hosts share it
                raise error
            if status >= 300:
                raise (Refused if answer["error"].get("code") == Refused.code else kind)(answer["error"]["text"])
            return read(answer)
        except (ValueError, LookupError, TypeError, AttributeError) as e:
            raise kind(f"{self.url} did not answer like a guesthand host: status {status}, {text[:100]!r}") from e

    def exchange(self, request: Request, body: bytes) -> tuple[int, bytes]:
        connection = self._connection()
        headers = {**self._headers, "Content-Type": request.form} if request.form else self._headers
        try:
            if connection.sock is None:
                connection.connect()
            connection.sock.settimeout(self._timeout + request.wait)
            with suppress(BrokenPipeError, ConnectionResetError):  # a refusal can come before the body is sent
                connection.request(request.method, self._parts.path + request.path, body, headers)
            with connection.getresponse() as response:
                text = response.read(MAX_ANSWER)
                if response.length:
                    raise IncompleteRead(text, response.length)
        except (OSError, HTTPException) as e:
            connection.close()
            raise Unavailable(f"no answer from {self.url}: {e!r}") from e
        if len(self._idle) < MAX_IDLE:
            self._idle.append((connection, os.getpid(), time.monotonic()))
        else:
            connection.close()
        return response.status, text

    def _connection(self) -> HTTPConnection:
        try:
            connection, process, used = self._idle.pop()
        except IndexError:
            kind = HTTPSConnection if self._parts.scheme == "https" else HTTPConnection
            return kind(self._parts.netloc, timeout=self._timeout)
        if process != os.getpid() or time.monotonic() - used > IDLE_SECONDS:
            connection.close()  # after a fork, the parent still uses the socket
        return connection

    def close(self) -> None:
        while self._idle:
            self._idle.pop()[0].close()

    __del__ = close


class Hosts:
    """Stays with one host until it fails."""

    def __init__(self, hosts: Sequence[Host], retry_for: float) -> None:
        self.all = hosts
        self._retry_for = retry_for
        self._current = 0

    def repeat(self, attempt: Callable[[Host], T], deadline: float = inf, wait: float = 0) -> T:
        """Calls `attempt` with one host after the other, for as long as it raises Unavailable.

        The first try may be held back for the time `wait`, which does not count as a time without an answer.
        """
        began = time.monotonic()
        pause = FIRST_PAUSE
        while True:
            at = self._current
            try:
                return attempt(self.all[at])
            except Unavailable as e:
                if e._lasting:
                    raise
                self._current = (at + 1) % len(self.all)
                deadline = min(deadline, min(time.monotonic(), began + wait) + self._retry_for)
                if time.monotonic() + pause > deadline:
                    raise
            time.sleep(pause)
            pause = min(2 * pause, 1)

    def ask(self, request: Request, read: Callable[[Wire], T]) -> T:
        return self.repeat(lambda host: host.ask(request, read), wait=request.wait)

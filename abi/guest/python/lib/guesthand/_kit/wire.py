"""Decides where a library's request goes, and speaks HTTP in the name of the test's mock server."""

from __future__ import annotations

import http
import ipaddress
import socket
import sys
import threading
from pathlib import Path
from urllib.parse import urlsplit

from .. import HostError
from ..testing import Server, _bytes, _refusal, not_granted, timed_out

MARKER = ".guesthand-no-network"
REMEDY = 'give the test a mock: the argument server, or "http" in the sample\'s entry of expected.json'
UNAVAILABLE = -4
# They describe the connection, so the host does not pass them on.
HOP_BY_HOP = {"connection", "content-length", "expect", "host", "keep-alive", "proxy-authorization", "proxy-connection",
              "transfer-encoding"}

Lines = list[tuple[bytes, bytes]]


def origin_of(scheme: str, name: str, port: int | None) -> str:
    name = f"[{name}]" if ":" in name and not name.startswith("[") else name
    return f"{scheme}://{name}" + ("" if port in (None, {"http": 80, "https": 443}.get(scheme)) else f":{port}")


def is_loopback(name: str) -> bool:
    try:
        address = ipaddress.ip_address(name)
    except ValueError:
        return ("." + name.rstrip(".")).endswith(".localhost")
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_unspecified


def find_marker() -> Path | None:
    folders = (Path.cwd() / MARKER).parents, Path(__file__).resolve().parents
    return next((folder / MARKER for above in folders for folder in above if (folder / MARKER).exists()), None)


class Network:
    """What the libraries reach during one run."""

    def __init__(self, server: Server | None) -> None:
        self.server = server
        self.warned: set[str] = set()
        self.thread = threading.local()
        self.failed: AssertionError | None = None

    def check(self) -> None:
        """An assertion of the mock fails the test, even if the handler has caught it."""
        if self.failed:
            raise self.failed

    def is_mocked(self) -> bool:
        """The mock may make requests itself, for example to a server on loopback."""
        return self.server is not None and not getattr(self.thread, "in_mock", False)

    def serve(self, method: str, url: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str], bytes]:
        assert self.server
        self.thread.in_mock = True
        try:
            answer = self.server(method, url, headers, body)
        except AssertionError as e:
            self.failed = self.failed or e
            raise
        finally:
            self.thread.in_mock = False
        if not isinstance(answer, (tuple, list)) or len(answer) != 3:
            raise TypeError(f"the mock server must return (status, headers, body), but has returned {answer!r:.80}")
        return answer[0], dict(answer[1]), answer[2]

    def admit(self, url: str) -> None:
        """Warns of a request that no mock answers, or refuses it."""
        parts = urlsplit(url)
        replaces_sockets = socket.socket.__module__.partition(".")[0] in ("httpretty", "mocket")
        if is_loopback(parts.hostname or "") or replaces_sockets:
            return
        origin = origin_of(parts.scheme, parts.hostname or "", parts.port)
        if marker := find_marker():
            raise _refusal(f"a request to {origin}", not_granted, f"{marker} forbids it; {REMEDY}")
        if origin not in self.warned:
            self.warned.add(origin)
            print(f"guesthand: warning: this test calls the real server {origin}; {REMEDY}. "
                  f"A file {MARKER} in the project refuses such requests.", file=sys.stderr)

    def ask(self, method: str, url: str, lines: Lines, body: bytes) -> tuple[int, bytes, Lines, bytes]:
        """Returns the status, reason, headers and body of the mock's response. Its errors become those of a socket."""
        headers: dict[str, str] = {}
        for name, value in ((name.decode(), value.decode("latin-1")) for name, value in lines):
            if name.lower() not in HOP_BY_HOP:
                headers[name] = f"{headers[name]}, {value}" if name in headers else value
        try:
            status, fields, content = self.serve(method, url, headers, body)
        except HostError as e:
            if e.code in (UNAVAILABLE, timed_out):
                raise (socket.timeout if e.code == timed_out else ConnectionError)(str(e)) from None
            raise
        content = b"" if status in (204, 304) else _bytes(content)
        stated = {name.lower(): value for name, value in fields.items()}.get("content-length")
        fields = {name: value for name, value in fields.items() if name.lower() not in HOP_BY_HOP}
        fields["Content-Length"] = stated if stated and method == "HEAD" else str(len(content))
        lines = [(name.encode(), line.encode("latin-1"))
                 for name, value in fields.items() for line in str(value).split("\n")]  # as for several cookies
        reason = next((known.phrase for known in http.HTTPStatus if known == status), "")
        return status, reason.encode(), lines, b"" if method == "HEAD" else content


class Wire:
    """The server's end of a connection that carries one request."""

    def __init__(self, network: Network, origin: str) -> None:
        self.network, self.origin = network, origin
        self.received = bytearray()
        self.first_line = ""
        self.lines: Lines = []
        self.body = bytearray()
        self.expects = False  # the client waits for 100 Continue
        self.complete = False

    def feed(self, data: bytes) -> bytes:
        """Takes the next bytes of the request, and returns what the server answers to them."""
        self.received += data
        if self.complete or not (self.first_line or self.read_head()):
            return b""
        if not self.read_body():
            expects, self.expects = self.expects, False
            return b"HTTP/1.1 100 Continue\r\n\r\n" if expects else b""
        self.complete = True
        method, target, _ = self.first_line.split(" ")
        url = self.origin + target if target.startswith("/") else target  # a proxy gets the whole URL
        status, reason, lines, body = self.network.ask(method, url, self.lines, bytes(self.body))
        head = [b"HTTP/1.1 %d %b" % (status, reason), *map(b": ".join, lines), b"Connection: close"]
        return b"\r\n".join([*head, b"", body])

    def read_head(self) -> bool:
        head, end, rest = bytes(self.received).partition(b"\r\n\r\n")
        if end:
            first, *lines = head.replace(b"\r\n\t", b" ").replace(b"\r\n ", b" ").split(b"\r\n")
            self.first_line, self.received = first.decode(), bytearray(rest)
            self.lines = [(name, value.strip()) for name, _, value in (line.partition(b":") for line in lines)]
            self.expects = bool(self.header(b"expect"))
        return bool(end)

    def header(self, wanted: bytes) -> bytes:
        return next((value for name, value in self.lines if name.lower() == wanted), b"")

    def read_body(self) -> bool:
        if not self.header(b"transfer-encoding"):
            self.body = self.received
            return len(self.body) >= int(self.header(b"content-length") or 0)
        while (start := self.received.find(b"\r\n") + 2) > 1:
            size = int(self.received[:start].partition(b";")[0], 16)
            if not size:
                return True
            if len(self.received) < start + size + 2:
                break
            self.body += self.received[start:start + size]
            del self.received[:start + size + 2]
        return False

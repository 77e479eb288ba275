"""The other end of a socket that speaks HTTP. It reads a request, lets the host make it, and answers as a server."""

from collections.abc import Coroutine, Iterator
from typing import Any

from _exchange import TIMED_OUT, UNAVAILABLE, Exchange, T, now
from guesthand import HostError, _unfinished

MAX_LINE = 64 << 10


class Connection:
    """A transport, as _streams.py describes it, for one request."""

    exchange_type = Exchange
    exchange: Exchange
    begun = False  # the head is complete, and there is an exchange
    complete = False  # so is the body
    answered = False
    expects = False  # the client waits for 100 Continue
    chunked = False  # the request is; once it is answered, the response
    place = ""
    left = 0  # bytes of the request's body, or of its chunk

    def __init__(self, scheme: str, name: str, port: int) -> None:
        name = f"[{name}]" if ":" in name else name
        self.origin = f"{scheme}://{name}" + ("" if port == {"http": 80, "https": 443}[scheme] else f":{port}")
        self.line = b""  # the beginning of the head, or of a line between chunks
        self.unread: list[bytes] = []

    def run(self, step: Coroutine[Any, Any, T]) -> T:
        try:
            return now(step)
        except HostError as e:
            raise self.socket_error(e) from None

    def socket_error(self, e: HostError) -> Exception:
        """Returns the error that packages expect of a socket, after which they often try again."""
        if e.code == TIMED_OUT:
            return TimeoutError(str(e))
        if e.code == UNAVAILABLE:
            refused = self.exchange.unreached == b"ECONNREFUSED"
            return (ConnectionRefusedError if refused else ConnectionError)(str(e))
        return e

    def send(self, data: bytes | bytearray | memoryview, timeout: float | None = None) -> None:
        for piece in self.parse(data):
            self.run(self.exchange.write(piece, timeout))
        if self.complete and not self.answered:
            self.place = _unfinished.origin()[0]
            _unfinished.at_end(self, self.deliver)

    def parse(self, data: bytes | bytearray | memoryview) -> Iterator[memoryview]:
        """Takes the next bytes of the request, and yields those of its body."""
        rest = memoryview(data).cast("B")
        while rest:
            if self.complete:
                if self.answered or not self.chunked or bytes(rest).strip():
                    raise BrokenPipeError("a handler's socket carries one HTTP request, without trailers")
                return
            if self.left:
                piece, rest = rest[:self.left], rest[self.left:]
                self.left -= len(piece)
                self.complete = not self.left and not self.chunked
                yield piece
            else:
                rest = self.read_line(rest)

    def deliver(self) -> None:
        """Makes a request whose response nobody has asked for. A real socket would have sent it."""
        try:
            self.receive(None)
        except (OSError, HostError) as e:
            _unfinished.failed(f"a request to {self.origin}", self.place, e)
        self.close()

    def read_line(self, data: memoryview) -> memoryview:
        """Reads the head or the size of a chunk, as far as it has come. Returns what follows."""
        seen = data[:1024]
        line, end, after = (self.line + seen).partition(b"\r\n" if self.begun else b"\r\n\r\n")
        if len(line) > MAX_LINE:
            raise OSError(f"the head of a request to {self.origin} is over {MAX_LINE} bytes")
        self.line = b"" if end else line
        if end and not self.begun:
            self.begin(line)
        elif end and line:
            self.left = int(line.partition(b";")[0], 16)
            self.complete = not self.left
        return data[len(seen) - len(after):]

    def begin(self, head: bytes) -> None:
        first, *lines = head.replace(b"\r\n\t", b" ").replace(b"\r\n ", b" ").split(b"\r\n")
        method, _, path = first.decode().rpartition(" ")[0].partition(" ")
        if not path.startswith("/"):
            raise OSError(f"{self.origin} cannot be a proxy, because the host makes the connections: set http.proxy")
        headers = [(name, value.strip()) for name, _, value in (line.partition(b":") for line in lines)]
        names = {name.lower() for name, _ in headers}
        self.exchange, self.begun = self.exchange_type(method, self.origin + path, headers), True
        self.chunked, self.expects = b"transfer-encoding" in names, b"expect" in names
        self.left = 0 if self.chunked else int(self.exchange.length or 0)
        self.complete = not self.left and not self.chunked

    def readable(self) -> bool:
        """Reports whether select should call the socket readable."""
        return self.complete or self.expects

    def receive(self, timeout: float | None) -> bytes:
        return self.run(self.next_bytes(timeout))

    async def next_bytes(self, timeout: float | None) -> bytes:
        if not self.complete:
            if not self.expects:
                raise OSError(f"the HTTP request to {self.origin} is not complete, so there is no response")
            self.expects = False
            return b"HTTP/1.1 100 Continue\r\n\r\n"
        if self.unread:
            return self.unread.pop()
        if not self.answered:
            self.answered, self.chunked = True, False  # also if it fails, or the next receive would repeat the request
            _unfinished.steps.pop(self, None)
            return await self.respond(timeout)
        piece = await self.exchange.read(timeout)
        if not self.chunked:
            return piece
        self.chunked = bool(piece)
        self.unread = [b"\r\n", piece] if piece else [b"\r\n"]
        return b"%x\r\n" % len(piece)

    async def respond(self, timeout: float | None) -> bytes:
        status, reason, headers = await self.exchange.respond(timeout)
        # Libraries pass on each chunk at once. Without chunks they wait until their buffer is full.
        self.chunked = bool(self.exchange.number) and b"Content-Length" not in dict(headers)
        if self.chunked:
            headers.append((b"Transfer-Encoding", b"chunked"))
        lines = [b"HTTP/1.1 %d %b" % (status, reason), *map(b": ".join, headers), b"Connection: close", b"", b""]
        return b"\r\n".join(lines)

    def close(self) -> None:
        if self.begun and self not in _unfinished.steps:
            self.exchange.close()

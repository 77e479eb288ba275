"""One HTTP request of a client library, with bodies that stream. The library follows redirects and decodes by itself.

The methods are coroutines, so that they serve both kinds of callers. Those of a blocking Exchange never yield: `now`
returns their result."""

import time
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, TypeVar

import _guesthand as host
import _lookups
from guesthand import HostError, _unfinished

T = TypeVar("T")
Header = tuple[bytes, bytes]

PIECE = 512 << 10  # of a body, in one call. A smaller body goes with its request.
LARGEST_PIECE = 2 << 20
UNAVAILABLE, MALFORMED, TIMED_OUT = -4, -5, -6

# Headers that describe the connection, which is the host's.
left_out = {b"connection", b"content-length", b"expect", b"host", b"keep-alive", b"transfer-encoding"}


def now(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("a blocking request cannot await")


def without_secrets(url: str) -> str:
    """Returns a URL for an error's text. Its user, its path and its query may be secret."""
    scheme, _, rest = url.partition("://")
    server, _, path = rest.partition("/")
    return f"{scheme}://{server.rpartition('@')[2]}/{path and '...'}"


class Exchange:
    number = b""  # the host's name for the body that is open: first the request's, then the response's
    length = b""  # the request's Content-Length
    enough = False  # the server wants no more of the body
    unreached = b""  # ECONNREFUSED or ENOTFOUND, if that is why the request has failed
    first = b""  # what has come with the response

    def __init__(self, method: str, url: str, headers: Iterable[Header]) -> None:
        self.method, self.line, self.doing = method, f"{method} {url}", f"{method} {without_secrets(url)}"
        lines = [self.line.encode()]
        for name, value in headers:
            if b":" in name or not name:
                raise HostError(self.doing, MALFORMED)
            if name.lower() == b"content-length":
                self.length = b"%d" % int(value)
            elif name.lower() not in left_out or (_lookups.answered and name.lower() == b"host"):
                lines.append(name + b": " + value)
        self.head = b"\n".join([*lines, b":options: raw manual stream"])
        if self.head.count(b"\n") != len(lines):
            raise HostError(self.doing, MALFORMED)
        self.unsent = bytearray()

    def __del__(self) -> None:
        self.close()

    def checked(self, answer: Any) -> Any:
        if isinstance(answer, int) and answer < 0:
            raise HostError(self.doing, answer)
        return answer

    async def wait(self, start: Callable[[], int], take: Callable[[int], T], timeout: float | None) -> T:
        """Starts a call of the host, and takes its answer."""
        call = self.checked(start())
        if timeout and not host.wait(int(min(2**31 - 1, timeout * 1000 + 0.999)), [call]):
            host.cancel(call)
            raise HostError(self.doing, TIMED_OUT)
        return take(call)

    async def pause(self, seconds: float) -> None:
        time.sleep(seconds)

    async def call(self, name: str, target: bytes, body: Any, timeout: float | None) -> bytes:
        answer: bytes = await self.wait(lambda: host.call_start(name, target, body, 0), host.call_wait, timeout)
        self.checked(answer)
        return answer

    async def write(self, data: bytes | bytearray | memoryview, timeout: float | None) -> None:
        """Adds to the request's body."""
        if self.unsent or len(data) < (PIECE // 8 if self.number else PIECE):  # a call costs less than a large copy
            view = memoryview(data)
            room = PIECE - len(self.unsent)
            self.unsent += view[:room]
            if len(self.unsent) < PIECE:
                return
            await self.write_pieces(self.unsent, timeout)
            self.unsent, data = bytearray(), view[room:]
        await self.write_pieces(data, timeout)

    async def write_pieces(self, data: bytes | bytearray | memoryview, timeout: float | None) -> None:
        if not self.number:
            head = self.head + (b"\nContent-Length: " + self.length if self.length else b"")
            self.number = await self.call("http_upload", head, b"", timeout)
        for at in range(0, len(data), LARGEST_PIECE):
            if not self.enough:
                piece = memoryview(data)[at:at + LARGEST_PIECE]
                self.enough = bool(await self.call("http_write", self.number, piece, timeout))

    async def respond(self, timeout: float | None) -> tuple[int, bytes, list[Header]]:
        """Ends the request, and returns the response's status, reason and headers."""
        head, body, self.unsent = self.head, self.unsent, bytearray()
        if self.number:
            await self.write_pieces(body, timeout)
            head, body = head + b" upload=" + self.number, bytearray()
        return await self.wait(lambda: host.http_start(head, body), self.take_response, timeout)

    def take_response(self, call: int) -> tuple[int, bytes, list[Header]]:
        status = host.http_wait(call)
        _unfinished.answered(self.line, status)
        if status < 0 and isinstance(code := host.http_header(":error"), bytes):
            self.unreached = code
        self.checked(status)
        lines = [line.partition(b": ")[::2] for line in host.http_header("").split(b"\n") if line]
        named = dict(lines)
        self.number, self.first = named.get(b":body", b""), host.http_body()
        headers = [(name, value) for name, value in lines if name[:1] != b":" and name.lower() not in left_out]
        length = named.get(b"Content-Length")
        if not self.number and self.method != "HEAD" and status not in (204, 304):
            length = b"%d" % len(self.first)  # a redacted record or a test's sample may state another
        if length:
            headers.append((b"Content-Length", length))
        return status, named[b":reason"], headers

    async def read(self, timeout: float | None) -> bytes:
        """Returns the next piece of the response's body, or no bytes at its end."""
        piece, self.first = self.first, b""
        if not piece and self.number:
            piece = await self.call("http_read", self.number, b"", timeout)
            if not piece:
                self.number = b""
        return piece

    def close(self) -> None:
        """If the host has no room for this call, the body ends with the run. A later read fails."""
        if self.number and (call := host.call_start("http_close", self.number, b"", 0)) > 0:
            host.cancel(call)  # unlike a wait, it leaves the latest answer to its reader


class AsyncExchange(Exchange):
    """Lets other tasks continue while it waits."""

    async def wait(self, start: Callable[[], int], take: Callable[[int], T], timeout: float | None) -> T:
        import asyncio
        loop: Any = asyncio.get_running_loop()
        async with loop.requests:
            call = self.checked(start())
            try:
                async with asyncio.timeout(timeout):
                    await loop.response(call)
            except TimeoutError:
                raise HostError(self.doing, TIMED_OUT) from None
            return take(call)

    async def pause(self, seconds: float) -> None:
        import asyncio
        await asyncio.sleep(seconds)

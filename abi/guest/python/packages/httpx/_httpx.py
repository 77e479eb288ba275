"""Lets the two transports of HTTPX use the host directly. They would need httpcore, anyio and real sockets."""

from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from typing import Any

from _exchange import TIMED_OUT, UNAVAILABLE, AsyncExchange, Exchange, Header, now
from _refusals import counted
from guesthand import HostError


def adapt(httpx: Any) -> None:
    """Replaces the transports in httpx._transports.default."""

    @contextmanager
    def failing(exchange: Exchange, error: type[Exception], timeout: type[Exception]) -> Iterator[None]:
        try:
            yield
        except BaseException as e:
            exchange.close()
            if isinstance(e, HostError) and e.code in (UNAVAILABLE, TIMED_OUT):
                raise (timeout if e.code == TIMED_OUT else error)(str(e)) from None
            raise

    class Body(httpx.SyncByteStream, httpx.AsyncByteStream):  # type: ignore[misc]
        def __init__(self, exchange: Exchange, timeout: float | None) -> None:
            self.exchange, self.timeout = exchange, timeout

        def __iter__(self) -> Iterator[bytes]:
            with failing(self.exchange, httpx.ReadError, httpx.ReadTimeout):
                while piece := now(self.exchange.read(self.timeout)):
                    yield piece

        async def __aiter__(self) -> AsyncIterator[bytes]:
            with failing(self.exchange, httpx.ReadError, httpx.ReadTimeout):
                while piece := await self.exchange.read(self.timeout):
                    yield piece

        def close(self) -> None:
            self.exchange.close()

        async def aclose(self) -> None:
            self.exchange.close()

    class Transport:
        def __init__(self, verify: Any = True, cert: Any = None, *others: Any, **named: Any) -> None:
            for name, value in {"cert": cert, "proxy": named.get("proxy"), "uds": named.get("uds")}.items():
                if value:
                    raise counted(ValueError(f"HTTPX cannot use {name}, because the host makes the connections; "
                                             "proxies and certificates belong in the handler's http table"))
            self._retries = named.get("retries", 0)

    class HTTPTransport(Transport, httpx.BaseTransport):  # type: ignore[misc]
        def handle_request(self, request: Any) -> Any:
            exchange = Exchange(*head(httpx, request))
            with failing(exchange, httpx.WriteError, httpx.WriteTimeout):
                for piece in request.stream:
                    now(exchange.write(piece, limit(request, "write")))
            return now(respond(exchange, limit(request, "read"), self._retries))

    class AsyncHTTPTransport(Transport, httpx.AsyncBaseTransport):  # type: ignore[misc]
        async def handle_async_request(self, request: Any) -> Any:
            exchange = AsyncExchange(*head(httpx, request))
            with failing(exchange, httpx.WriteError, httpx.WriteTimeout):
                async for piece in request.stream:
                    await exchange.write(piece, limit(request, "write"))
            return await respond(exchange, limit(request, "read"), self._retries)

    async def respond(exchange: Exchange, timeout: float | None, retries: int) -> Any:
        try:
            with failing(exchange, httpx.ReadError, httpx.ReadTimeout):
                status, reason, headers = await respond_or_retry(exchange, timeout, retries)
        except httpx.ReadError as e:  # callers take a ConnectError for a request that was never sent
            raise (httpx.ConnectError(str(e)) if exchange.unreached else e) from None
        return httpx.Response(status, headers=headers, stream=Body(exchange, timeout),
                              extensions={"http_version": b"HTTP/1.1", "reason_phrase": reason})

    httpx.HTTPTransport, httpx.AsyncHTTPTransport = HTTPTransport, AsyncHTTPTransport


async def respond_or_retry(exchange: Exchange, timeout: float | None, retries: int) -> tuple[int, bytes, list[Header]]:
    """Like httpcore, it repeats only a request that has found no server: at once, then after 0.5, 1, 2... seconds."""
    body = exchange.unsent
    for retry in range(0 if exchange.number else retries):  # the host keeps no copy of a large body
        try:
            return await exchange.respond(timeout)
        except HostError:
            if not exchange.unreached:
                raise
        exchange.unsent, exchange.unreached = body, b""
        await exchange.pause(retry and 2**retry / 4)
    return await exchange.respond(timeout)


def head(httpx: Any, request: Any) -> tuple[str, str, list[Header]]:
    url = request.url
    if url.scheme not in ("http", "https"):
        raise httpx.UnsupportedProtocol("the URL must begin with http:// or https://")
    return request.method, f"{url.scheme}://{(url.netloc + url.raw_path).decode()}", request.headers.raw


def limit(request: Any, step: str) -> float | None:
    seconds: float | None = request.extensions.get("timeout", {}).get(step)
    return seconds

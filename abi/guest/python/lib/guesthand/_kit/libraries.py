"""Connects the libraries for HTTP to a Network. Each is changed just above its sockets. So its own redirects, retries
and decoding work, and mocking libraries such as responses and respx see a request first."""

from __future__ import annotations

import asyncio
import http.client
import io
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any
from unittest.mock import patch

from .wire import Network, Wire, origin_of

# A test may have replaced the name in http.client.
HTTPConnection: Any = next(c for c in object.__subclasses__()
                           if (c.__module__, c.__name__) == (http.client.__name__, "HTTPConnection"))


def connect(network: Network, undo: ExitStack) -> None:
    """Changes the libraries that are imported, and those that the handler will import."""
    adapt_http_client(network, undo)
    adapters = {"httpcore": adapt_httpcore, "httpcore2": adapt_httpcore, "aiohttp.connector": adapt_aiohttp,
                "guesthand._loop": adapt_loop}
    finder = Finder({name: partial(adapt, network, undo) for name, adapt in adapters.items()})
    for name, adapt in finder.adapters.items():
        if getattr(sys.modules.get(name), "__spec__", None):  # else it is absent, or a test's stand-in
            adapt(sys.modules[name])
    sys.meta_path.insert(0, finder)
    undo.callback(sys.meta_path.remove, finder)


class Finder:
    """Adapts a module right after its import."""

    def __init__(self, adapters: dict[str, Callable[[ModuleType], None]]) -> None:
        self.adapters = adapters

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in self.adapters:
            return None
        others = sys.meta_path[sys.meta_path.index(self) + 1:]
        spec: Any = next(filter(None, (other.find_spec(name, path, target) for other in others)), None)
        if not spec:
            return None
        loader, adapt = spec.loader, self.adapters[name]

        class Loader:
            def __getattr__(self, name: str) -> Any:
                return getattr(loader, name)

            def exec_module(self, module: ModuleType) -> None:
                module.__loader__ = spec.loader = loader
                loader.exec_module(module)
                adapt(module)

        spec.loader = Loader()
        return spec  # type: ignore[no-any-return]


def adapt_loop(network: Network, undo: ExitStack, module: Any) -> None:
    """The loop stays, because a handler's top level may keep objects that belong to it."""
    import_module(".loop", __package__)


class Broken(io.RawIOBase):
    def __init__(self, error: Exception) -> None:
        self.error = error

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        raise self.error


class Socket:
    """What http.client, urllib3 and botocore use of a socket."""

    def __init__(self, wire: Wire) -> None:
        self.wire = wire
        self.answer = b""
        self.error: Exception | None = None
        self.readable: socket.socket | None = None

    def sendall(self, data: bytes) -> None:
        try:
            self.answer += self.wire.feed(data)
        except Exception as e:  # libraries take an error at this point for a request that was never sent
            self.error = e

    def makefile(self, *args: object, **named: object) -> io.BufferedReader:
        answer, self.answer = self.answer, b""
        return io.BufferedReader(Broken(self.error) if self.error else io.BytesIO(answer))

    def fileno(self) -> int:
        """Returns a descriptor for which select does not wait."""
        if not self.readable:
            self.readable, other = socket.socketpair()
            other.close()
        return self.readable.fileno()

    def close(self) -> None:
        if self.readable:
            self.readable.close()
        self.readable = None

    def settimeout(self, *args: object) -> None:
        """The mock's answer is there before the library waits."""

    setsockopt = shutdown = settimeout


def adapt_http_client(network: Network, undo: ExitStack) -> None:
    put_request = HTTPConnection.putrequest
    proxies = set()  # the connections whose requests name their own origins

    def origin(connection: Any) -> str:
        if connection._tunnel_host:
            return origin_of("https", connection._tunnel_host, connection._tunnel_port)
        return origin_of("https" if connection.default_port == 443 else "http", connection.host, connection.port)

    def plug(connection: Any) -> None:
        if connection.sock:
            connection.sock.close()
        connection.sock = Socket(Wire(network, origin(connection)))
        connection.is_verified = connection.proxy_is_verified = True  # or urllib3 warns
        undo.callback(connection.close)

    def putrequest(connection: Any, method: str, url: str, *args: Any, **named: Any) -> None:
        put_request(connection, method, url, *args, **named)
        if network.is_mocked():
            plug(connection)  # an open connection may lead to the real server
        elif url.startswith(("http://", "https://")):
            proxies.add(id(connection))
            network.admit(url)
        else:
            network.admit(origin(connection))

    def get_attribute(connection: Any, name: str) -> Any:
        """Each library's subclass has its own connect, which does not call that of the base."""
        value = object.__getattribute__(connection, name)
        if name != "connect" or not hasattr(value, "__func__"):  # else a test has replaced it
            return value

        def connect() -> None:
            if network.is_mocked():
                return plug(connection)
            if id(connection) not in proxies:
                network.admit(origin(connection))
            value()

        return connect

    undo.enter_context(patch.multiple(HTTPConnection, putrequest=putrequest, __getattribute__=get_attribute))


def adapt_httpcore(network: Network, undo: ExitStack, httpcore: Any) -> None:
    """HTTPX sends its requests with httpcore."""

    def url_of(request: Any) -> str:
        url = request.url
        return origin_of(url.scheme.decode(), url.host.decode(), url.port) + str(url.target.decode())

    def respond(request: Any, body: bytes) -> Any:
        try:
            status, reason, lines, body = network.ask(request.method.decode(), url_of(request), request.headers, body)
        except OSError as e:
            raise (httpcore.ReadTimeout if isinstance(e, socket.timeout) else httpcore.ReadError)(str(e)) from e
        return httpcore.Response(status, headers=lines, content=body,
                                 extensions={"http_version": b"HTTP/1.1", "reason_phrase": reason})

    class Mocked:
        """A request in a pool that is its own connection."""

        connection = None

        def __init__(self, request: Any) -> None:
            self.request = request

        def is_queued(self) -> bool:
            return False

        def handle_request(self, request: Any) -> Any:
            return respond(request, b"".join(request.stream))

        async def handle_async_request(self, request: Any) -> Any:
            return respond(request, b"".join([piece async for piece in request.stream]))

    class Blocking(Mocked):
        def wait_for_connection(self, timeout: float | None = None) -> Mocked:
            return self

    class Async(Mocked):
        async def wait_for_connection(self, timeout: float | None = None) -> Mocked:
            return self

    def enter(mocked: type[Mocked], real: Any, request: Any) -> Any:
        if network.is_mocked():
            return mocked(request)
        network.admit(url_of(request))
        return real(request)

    for part, name, mocked in ("_sync", "PoolRequest", Blocking), ("_async", "AsyncPoolRequest", Async):
        pool = sys.modules[f"{httpcore.__name__}.{part}.connection_pool"]
        if hasattr(pool, name):
            undo.enter_context(patch.object(pool, name, partial(enter, mocked, getattr(pool, name))))
        else:
            print(f"guesthand: warning: HTTPX calls real servers in this test, because the test kit does not know "
                  f"httpcore {httpcore.__version__}; it needs 1.0.3 or later", file=sys.stderr)
            return


class Transport(asyncio.Transport):
    """Carries one request of aiohttp."""

    def __init__(self, wire: Wire, protocol: Any) -> None:
        super().__init__()
        self.wire, self.protocol = wire, protocol
        self.loop = asyncio.get_running_loop()
        self.closed = False
        protocol.connection_made(self)

    def write(self, data: Any) -> None:
        self.loop.call_soon(self.deliver, bytes(data))

    def deliver(self, data: bytes) -> None:
        try:
            answer = self.wire.feed(data)
        except Exception as e:
            if isinstance(e, ConnectionError):
                return self.close(e)
            self.protocol.set_exception(e)
        else:
            if answer and not self.closed:
                self.protocol.data_received(answer)

    def close(self, error: Exception | None = None) -> None:
        if not self.closed and not self.loop.is_closed():
            self.loop.call_soon(self.protocol.connection_lost, error)
        self.closed = True

    def is_closing(self) -> bool:
        return self.closed

    def pause_reading(self) -> None:
        """The whole response comes at once."""

    resume_reading = pause_reading
    abort = close


def adapt_aiohttp(network: Network, undo: ExitStack, module: Any) -> None:
    real = module.TCPConnector.connect

    async def connect(connector: Any, req: Any, *args: Any, **named: Any) -> Any:
        origin = origin_of("https" if req.is_ssl() else "http", req.url.raw_host, req.url.port)
        if not network.is_mocked():
            network.admit(origin)
            return await real(connector, req, *args, **named)
        protocol = connector._factory()
        Transport(Wire(network, origin), protocol)
        return module.Connection(connector, req.connection_key, protocol, asyncio.get_running_loop())

    undo.enter_context(patch.object(module.TCPConnector, "connect", connect))

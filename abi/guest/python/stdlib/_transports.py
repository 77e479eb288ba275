"""asyncio's connections to the servers in tcp.allow: open_connection, create_connection and start_tls."""

import asyncio
import socket
from collections.abc import Callable, Coroutine
from typing import Any

import _refusals
import _streams
import _tcp
from guesthand import _unfinished


async def answer(loop: Any, connection: _tcp.Connection, name: str, body: bytes | str = b"") -> None:
    """Makes a call, and waits until its answer can be taken."""
    call = connection.begin(name, body)
    try:
        await loop.response(call)
    except BaseException:
        connection.calls.pop(name, None)  # the loop has cancelled it
        raise


class Transport(asyncio.Transport):
    """One task reads while the protocol wants bytes, and another writes while there are some."""

    def __init__(self, loop: Any, connection: _tcp.Connection, protocol: Any, extra: dict[str, Any]) -> None:
        super().__init__(extra)
        self.loop, self.connection, self.protocol, self.extra = loop, connection, protocol, extra
        self.tasks: dict[str, asyncio.Task[None]] = {}
        self.unsent = bytearray()
        self.unread: bytes | None = None  # it arrived after pause_reading
        self.paused = self.full = False
        self.ended = self.ending = self.closing = self.lost = False
        self.set_write_buffer_limits()
        self.place = _unfinished.origin()[0]

    def sending(self) -> list[asyncio.Task[None]]:
        return [task for name, task in self.tasks.items() if name == "send" and not task.done()]

    def answer_due(self, awaited: bool) -> float:
        """Returns until when the end of a run waits for bytes. `awaited` says that a task of the author is left."""
        if isinstance(self.protocol, asyncio.StreamReaderProtocol):
            if not getattr(getattr(self.protocol, "_stream_reader", None), "_waiter", None):
                return 0  # nobody reads
        elif code := getattr(getattr(self.protocol, "data_received", None), "__code__", None):
            awaited = awaited or _unfinished.is_own(code.co_filename)
        return self.connection.answer_due(patient=awaited)

    def is_watched(self) -> bool:
        """Reports whether an error reaches the handler now. A stream only keeps it for a later call."""
        if not isinstance(self.protocol, asyncio.StreamReaderProtocol):
            return True
        reader = getattr(self.protocol, "_stream_reader", None)
        return bool(getattr(reader, "_waiter", None) or getattr(self.protocol, "_drain_waiters", None))

    async def call(self, name: str, body: bytes | str = b"") -> bytes:
        await answer(self.loop, self.connection, name, body)
        return self.connection.take(name)

    def keep_running(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def run() -> None:
            try:
                await work()
            except Exception as e:
                unseen = _unfinished.returned and not getattr(self.protocol, "_drain_waiters", None)
                if unseen and (self.unsent or work == self.send):
                    _unfinished.failed(f"a write to {self.connection.address}", self.place, e)
                if not self.is_watched():
                    self.connection.unseen(bool(self.unsent))
                self.abort(e)

        task = self.tasks.get(work.__name__)
        if not self.lost and (not task or task.done()):
            self.tasks[work.__name__] = self.loop.create_task(run())

    async def read(self) -> None:
        while self.is_reading():
            if self.unread is None:
                self.unread = await self.call("tcp_read")
            else:
                data, self.unread = self.unread, None
                self.deliver(data)

    def deliver(self, data: bytes) -> None:
        if not data:
            self.ended = True
            if not self.protocol.eof_received():
                self.close()
        elif isinstance(self.protocol, asyncio.BufferedProtocol):
            vars(asyncio.protocols)["_feed_data_to_buffered_proto"](self.protocol, data)
        else:
            self.protocol.data_received(data)

    def begin_write(self) -> None:
        if self.unsent and "tcp_write" not in self.connection.calls:
            self.connection.begin("tcp_write", bytes(self.unsent[:_tcp.MAX_PIECE]))
            del self.unsent[:_tcp.MAX_PIECE]

    async def send(self) -> None:
        while "tcp_write" in self.connection.calls:
            await self.call("tcp_write")
            self.begin_write()
            if self.full and len(self.unsent) <= self.low:
                self.full = False
                self.protocol.resume_writing()
        if self.ending and not self.closing:
            await self.call("tcp_shutdown")
        if self.closing:
            self.abort()

    def write(self, data: Any) -> None:
        if self.ending:
            raise RuntimeError("Cannot call write() after write_eof()")
        if self.closing:
            return
        self.unsent += data
        self.begin_write()
        self.keep_running(self.send)
        if not self.full and len(self.unsent) > self.high:
            self.full = True
            self.protocol.pause_writing()

    def write_eof(self) -> None:
        self.ending = True
        self.keep_running(self.send)

    def close(self) -> None:
        self.closing = True
        self.keep_running(self.send)

    def abort(self, error: Exception | None = None) -> None:
        if self.lost:
            return
        self.lost = self.closing = True
        self.loop.transports.pop(self, None)
        for task in self.tasks.values():
            task.cancel()
        self.connection.close()
        self.loop.call_soon(self.protocol.connection_lost, error)

    async def start_tls(self, context: Any, server_name: str | None) -> None:
        if reading := self.tasks.get("read"):
            reading.cancel()
        await asyncio.gather(*self.tasks.values(), return_exceptions=True)
        self.unread = None
        await self.call("tcp_tls", server_name or "")
        self.extra["sslcontext"] = context

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False
        self.keep_running(self.read)

    def is_reading(self) -> bool:
        return not (self.paused or self.ended or self.closing)

    def is_closing(self) -> bool:
        return self.closing

    def can_write_eof(self) -> bool:
        return True

    def get_protocol(self) -> Any:
        return self.protocol

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """By default, drain waits until the host has all bytes. The run may end right after it."""
        self.high = 4 * (low or 0) if high is None else high
        self.low = self.high // 4 if low is None else low

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self.low, self.high

    def get_write_buffer_size(self) -> int:
        return len(self.unsent)


async def create_connection(loop: Any, protocol_factory: Callable[[], Any], host: str = "", port: int = 0, *,
                            ssl: Any = None, sock: Any = None, server_hostname: str | None = None,
                            **tuning: Any) -> tuple[Transport, Any]:
    if sock:
        sock.open()
    address = sock.getpeername() if sock else (host, port)
    connection = sock.connection if sock else _tcp.Connection(host, port)
    extra = {"peername": address, "sockname": ("0.0.0.0", 0), "socket": sock or socket.socket()}
    transport = Transport(loop, connection, protocol_factory(), extra)
    try:
        if not sock:
            await transport.call("tcp_connect")
        if ssl:
            await transport.start_tls(ssl, server_hostname)
        transport.protocol.connection_made(transport)
    except BaseException:
        connection.close()
        raise
    loop.transports[transport] = None
    transport.keep_running(transport.read)
    return transport, transport.protocol


async def sock_connect(loop: Any, sock: Any, address: Any) -> None:
    if sock.type == socket.SOCK_DGRAM or not isinstance(address, tuple):
        _refusals.other_socket()
    connection = _tcp.Connection(*address[:2])
    try:
        await answer(loop, connection, "tcp_connect")
        connection.take("tcp_connect")
    except BaseException:
        connection.close()
        raise
    sock.address, sock.connection = address, connection
    sock.begin(_streams.Stream(connection))


async def sock_recv(loop: Any, sock: Any, size: int) -> bytes:
    if sock.connection and not sock.readable():
        await answer(loop, sock.connection, "tcp_read")
    data: bytes = sock.recv(size)
    return data


async def start_tls(transport: Transport, protocol: Any, sslcontext: Any, *, server_hostname: str | None = None,
                    **tuning: Any) -> Transport:
    try:
        await transport.start_tls(sslcontext, server_hostname)
    except BaseException:
        transport.abort()
        raise
    transport.set_protocol(protocol)
    transport.resume_reading()
    return transport

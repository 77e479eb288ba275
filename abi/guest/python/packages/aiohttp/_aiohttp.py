"""A transport of asyncio that carries one request to the host. aiohttp writes and parses HTTP as it always does."""

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from typing import Any

import _http
from _exchange import PIECE, AsyncExchange
from guesthand import HostError


class Connection(_http.Connection):
    exchange_type = AsyncExchange


class Transport(asyncio.Transport):
    def __init__(self, scheme: str, name: str, port: int, protocol: Any,
                 unreached: Callable[[OSError], Exception]) -> None:
        super().__init__({"peername": (name, port)})
        self.connection = Connection(scheme, name, port)
        self.protocol = protocol
        self.unreached = unreached  # makes the error for a request that was never sent
        self.unsent: deque[bytes] = deque()
        self.size = 0  # of that
        self.full = self.closed = False
        self.written = asyncio.Event()
        self.reading = asyncio.Event()
        self.reading.set()
        self.task = asyncio.create_task(self.run())
        protocol.connection_made(self)

    async def run(self) -> None:
        try:
            await self.send()
            await self.receive()
        except HostError as e:
            self.fail(e)
        except Exception as e:
            self.close(e)
        finally:
            self.close()

    async def send(self) -> None:
        connection = self.connection
        while not connection.complete:
            if connection.expects:
                self.protocol.data_received(await connection.next_bytes(None))
            if not self.unsent:
                self.written.clear()
                await self.written.wait()
            data = self.unsent.popleft()
            for piece in connection.parse(data):
                await connection.exchange.write(piece, None)
            self.size -= len(data)
            if self.full and self.size < PIECE:
                self.full = False
                self.protocol.resume_writing()

    async def receive(self) -> None:
        while not self.closed and (data := await self.connection.next_bytes(None)):
            self.protocol.data_received(data)
            await self.reading.wait()

    def fail(self, e: HostError) -> None:
        error = self.connection.socket_error(e)
        if error is e or isinstance(error, TimeoutError):  # aiohttp would take it for a lost connection, and repeat it
            self.protocol.set_exception(error)
        elif self.connection.exchange.unreached:
            code = errno.ECONNREFUSED if isinstance(error, ConnectionRefusedError) else errno.EHOSTUNREACH
            self.protocol.set_exception(self.unreached(OSError(code, str(e))))
        self.close(error)

    def write(self, data: Any) -> None:
        self.unsent.append(bytes(data))
        self.size += len(self.unsent[-1])
        self.written.set()
        if not self.full and self.size >= PIECE:
            self.full = True
            self.protocol.pause_writing()

    def close(self, error: Exception | None = None) -> None:
        if self.closed:
            return
        self.closed = True
        self.connection.close()
        loop = self.task.get_loop()
        if not loop.is_closed():
            self.task.cancel()
            loop.call_soon(self.protocol.connection_lost, error)

    def abort(self) -> None:
        self.close()

    def is_closing(self) -> bool:
        return self.closed

    def pause_reading(self) -> None:
        self.reading.clear()

    def resume_reading(self) -> None:
        self.reading.set()

    def is_reading(self) -> bool:
        return self.reading.is_set()

    def get_write_buffer_size(self) -> int:
        return self.size

"""The bytes of a socket. A transport takes them to the other side: Database here, or those of _http.py and _tcp.py."""

import io
from typing import Any, Protocol

import _http
from guesthand import HostError, _wire

# What follows the length in the first packet of PostgreSQL's protocol: version 3, or a request for encryption or to
# cancel.
_first_codes = b"\0\3", b"\x04\xd2"


class Transport(Protocol):
    def send(self, data: bytes | bytearray, timeout: float | None = None) -> None:
        """Takes bytes. It may hold them back until the next receive or close."""

    def receive(self, timeout: float | None) -> bytes:
        """Returns the next bytes, or none at the end."""

    def readable(self) -> bool:
        """Reports whether select should call the socket readable."""

    def close(self) -> None: ...


def connect(scheme: str, address: Any, first: bytes | bytearray) -> "Stream | None":
    """Returns a stream for a socket that begins with these bytes, or None. The port does not matter."""
    if first[:2] == b"\0\0" and first[4:6] in _first_codes:
        return Stream(Database(address[0] if isinstance(address, tuple) else ""))
    method, _, rest = first[:32].partition(b" ")
    if method.isupper() and rest.startswith((b"/", b"* HTTP/", b"http")) and isinstance(address, tuple):
        return Stream(_http.Connection(scheme, *address[:2]))
    return None


def undecided(first: bytes | bytearray) -> bool:
    """Reports whether connect needs more bytes."""
    method = first[:32].removesuffix(b" ")
    return len(first) < 6 and not any(first[:2]) or len(first) < 32 and method.isalpha() and method.isupper()


class Database:
    """Carries PostgreSQL's protocol to the host. It holds back what is sent until the driver waits for the answer."""

    def __init__(self, name: str) -> None:
        self.connection = _wire.Connection(name, parts=True)
        self.unsent = bytearray()
        self.answer = b""

    def send(self, data: bytes | bytearray, timeout: float | None = None) -> None:
        self.unsent += data
        if len(self.unsent) >= _wire.CHUNK:
            self.flush()

    def flush(self) -> None:
        unsent, self.unsent = self.unsent, bytearray()
        try:
            self.answer += self.connection.exchange(unsent) if unsent else b""
        except HostError as e:
            raise (ConnectionResetError if self.connection.used else ConnectionRefusedError)(str(e)) from None

    def receive(self, timeout: float | None) -> bytes:
        self.flush()
        answer, self.answer = self.answer, b""
        if not answer and self.connection.more:
            return self.connection.next_part()
        if not answer:
            raise TimeoutError("the database has answered everything, and sends nothing unasked")
        return answer

    def readable(self) -> bool:
        self.flush()
        return bool(self.answer) or self.connection.more

    def close(self) -> None:
        if self.connection.used:
            said_goodbye = self.unsent == _wire.TERMINATE
            self.flush()
            if not said_goodbye:
                self.connection.close()


class Stream:
    """Lets a socket read what its transport receives, in pieces of any size."""

    def __init__(self, transport: Transport) -> None:
        self.transport: Transport | None = transport
        self.received = io.BytesIO()

    def __del__(self) -> None:
        self.close()

    def open_transport(self) -> Transport:
        if not self.transport:
            raise OSError("the socket is closed")
        return self.transport

    def send(self, data: bytes | bytearray, timeout: float | None = None) -> None:
        self.open_transport().send(data, timeout)

    def read(self, size: int, timeout: float | None) -> bytes:
        if size and not (data := self.received.read(size)):
            self.received = io.BytesIO(self.open_transport().receive(timeout))
            data = self.received.read(size)
        return data if size else b""

    def readable(self) -> bool:
        return self.received.tell() < len(self.received.getvalue()) or self.open_transport().readable()

    def close(self) -> None:
        transport, self.transport = self.transport, None
        if transport:
            transport.close()


class File(io.RawIOBase):
    """A socket as a file without a buffer."""

    def __init__(self, socket: Any) -> None:
        self.socket = socket
        socket.files += 1

    def close(self) -> None:
        if not self.closed:
            super().close()
            self.socket.files -= 1
            if self.socket.closed:
                self.socket.close()

    def fileno(self) -> int:
        return int(self.socket.fileno())

    def readable(self) -> bool:
        return True

    def writable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return int(self.socket.recv_into(buffer))

    def write(self, data: Any) -> int:
        return int(self.socket.send(data))


def makefile(socket: Any, mode: str, buffering: int | None, **text: Any) -> Any:
    raw = File(socket)
    if buffering == 0:
        return raw
    buffered: Any
    if "w" not in mode:
        buffered = io.BufferedReader(raw)
    else:
        buffered = io.BufferedRWPair(raw, File(socket)) if "r" in mode else io.BufferedWriter(raw)
    return buffered if "b" in mode else io.TextIOWrapper(buffered, **text)

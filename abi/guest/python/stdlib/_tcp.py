"""A connection to a server in tcp.allow. The host has the real socket, and does the TLS."""

import errno
import itertools
from time import monotonic

import _guesthand as host
import _threads
from guesthand import _unfinished

MAX_PIECE = 64 << 10  # of one write

# Seconds of silence after which a connection counts as idle.
AFTER_WRITE = 10
AFTER_CONNECT = 2  # the server may greet
AFTER_READ = 0.25  # the answer may have another part
HEARTBEAT = 1024  # fewer bytes that come unasked leave a connection idle

numbers = itertools.count(1)


def ask(name: str, target: str, body: bytes = b"") -> str:
    """Makes a call that never waits. The answer is empty if the host refuses it."""
    call = host.call_start(name, target, body, 0)
    answer = host.call_wait(call) if call > 0 else call
    return answer.decode() if isinstance(answer, bytes) else ""


def is_listed(name: str, port: int) -> bool:
    return f":{port}\n" in ask("tcp_allowed", name)


def wait(calls: list[int], timeout: float | None) -> bool:
    """Reports whether one of the calls has its answer in time."""
    return bool(host.wait(-1 if timeout is None else int(min(2**31 - 1, timeout * 1000 + 0.999)), calls))


def wait_readable(connections: "list[Connection]", timeout: float | None) -> bool:
    calls = [connection.begin("tcp_read") for connection in connections]
    if timeout == 0 or (len(_threads.stack) == 1 and not _threads.waiting):
        return wait(calls, timeout)
    due = max(connection.answer_due(patient=True) for connection in connections)

    def closed() -> bool:  # by another thread
        return any("tcp_read" not in connection.calls for connection in connections)

    return _threads.wait_for_bytes(calls, due, timeout, closed)


class Connection:
    """A transport, as _streams.py describes it."""

    def __init__(self, name: str, port: int) -> None:
        self.address = f"[{name}]:{port}" if ":" in name else f"{name}:{port}"
        self.target = f"{self.address}/{next(numbers)}"
        # The ids of the calls that are on their way. A call outlasts a timeout, or its bytes would be lost.
        self.calls: dict[str, int] = {}
        self.active_at = 0.0
        self.silence = 0.0  # how long it may last from then on

    def answer_due(self, patient: bool) -> float:
        """Returns the time from which the connection is idle."""
        if patient:
            return self.active_at + self.silence
        return self.active_at + AFTER_READ if self.silence > AFTER_READ else 0

    def note(self, name: str, answer: bytes) -> None:
        if name != "tcp_read":
            self.silence = AFTER_CONNECT if name in ("tcp_connect", "tcp_tls") else AFTER_WRITE
        elif self.silence > AFTER_READ or len(answer) >= HEARTBEAT:
            self.silence = AFTER_READ
        else:
            return
        self.active_at = monotonic()

    def begin(self, name: str, body: bytes | memoryview | str = b"") -> int:
        """Returns the id of the call with this name, which it begins if there is none."""
        if name not in self.calls:
            call: int = host.call_start(name, self.target, body, 0)
            if call < 0:
                raise self.error()
            self.calls[name] = call
        return self.calls[name]

    def take(self, name: str) -> bytes:
        if name not in self.calls:
            raise OSError(errno.EBADF, "the socket is closed")
        answer = host.call_wait(self.calls.pop(name))
        if not isinstance(answer, bytes):
            raise self.error()
        self.note(name, answer)
        return answer

    def call(self, name: str, timeout: float | None, body: bytes | memoryview | str = b"") -> bytes:
        ready = wait_readable([self], timeout) if name == "tcp_read" else wait([self.begin(name, body)], timeout)
        if ready:
            return self.take(name)
        if timeout == 0:
            raise BlockingIOError(errno.EAGAIN, f"{self.address} is not ready")
        raise TimeoutError(f"timed out: {self.address} did not answer within the socket's timeout of {timeout} s")

    def cancel(self, name: str) -> None:
        if name in self.calls:
            host.cancel(self.calls.pop(name))

    def unseen(self, unsent: bool = False) -> None:
        """Tells the host that the handler does not learn of the connection's error, and whether bytes are left."""
        ask("tcp_unseen", self.target, b"unsent" if unsent else b"")

    def error(self) -> OSError:
        import socket
        import ssl
        if _unfinished.returned:
            self.unseen()
        name, _, text = (ask("tcp_error", self.target) or "ENOSYS this host has no tcp; a newer one may").partition(" ")
        if name == "ENOTFOUND":
            return socket.gaierror(socket.EAI_NONAME, text)
        if kind := {"ECERT": ssl.SSLCertVerificationError, "EPROTO": ssl.SSLError}.get(name):
            return kind(1, text)
        return OSError(getattr(errno, name, errno.EIO), text)  # Python picks the subclass

    def flush(self, timeout: float | None) -> None:
        if "tcp_write" in self.calls:
            self.call("tcp_write", timeout)

    def start_tls(self, server_name: str, timeout: float | None) -> None:
        self.flush(timeout)
        self.cancel("tcp_read")
        self.call("tcp_tls", timeout, server_name)

    def send(self, data: bytes | bytearray, timeout: float | None = None) -> None:
        """It also waits in a socket that does not block, because it cannot take only a part."""
        self.flush(timeout or None)
        with memoryview(data).cast("B") as view:
            for at in range(0, len(view), MAX_PIECE):
                self.call("tcp_write", timeout or None, view[at:at + MAX_PIECE])

    def receive(self, timeout: float | None) -> bytes:
        return self.call("tcp_read", timeout)

    def readable(self) -> bool:
        return wait([self.begin("tcp_read")], 0)

    def shutdown(self, timeout: float | None) -> None:
        self.flush(timeout)
        self.call("tcp_shutdown", timeout)

    def close(self) -> None:
        for name in list(self.calls):
            self.cancel(name)
        ask("tcp_close", self.target)

"""A connection to a server in tcp.allow. The host has the real socket, and does the TLS."""

import errno
import itertools

import _guesthand as host

MAX_PIECE = 64 << 10  # of one write

numbers = itertools.count(1)


def ask(name: str, target: str) -> str:
    """Makes a call that never waits. The answer is empty if the host refuses it."""
    call = host.call_start(name, target, b"", 0)
    answer = host.call_wait(call) if call > 0 else call
    return answer.decode() if isinstance(answer, bytes) else ""


def is_listed(name: str, port: int) -> bool:
    return f":{port}\n" in ask("tcp_allowed", name)


def wait(calls: list[int], timeout: float | None) -> bool:
    """Reports whether one of the calls has its answer in time."""
    return bool(host.wait(-1 if timeout is None else int(min(2**31 - 1, timeout * 1000 + 0.999)), calls))


class Connection:
    """A transport, as _streams.py describes it."""

    def __init__(self, name: str, port: int) -> None:
        self.address = f"[{name}]:{port}" if ":" in name else f"{name}:{port}"
        self.target = f"{self.address}/{next(numbers)}"
        # The ids of the calls that are on their way. A call outlasts a timeout, or its bytes would be lost.
        self.calls: dict[str, int] = {}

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
        return answer

    def call(self, name: str, timeout: float | None, body: bytes | memoryview | str = b"") -> bytes:
        if wait([self.begin(name, body)], timeout):
            return self.take(name)
        if timeout == 0:
            raise BlockingIOError(errno.EAGAIN, f"{self.address} is not ready")
        raise TimeoutError(f"timed out: {self.address} did not answer within the socket's timeout of {timeout} s")

    def cancel(self, name: str) -> None:
        if name in self.calls:
            host.cancel(self.calls.pop(name))

    def error(self) -> OSError:
        import socket
        import ssl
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

"""The other end of a socket that speaks HTTP. It reads the request, lets the host make it, and answers as a server."""

import sys

import _guesthand as host
from guesthand import HostError, fetch

# Headers that the host sets itself, or that describe the connection.
left_out = {"accept-encoding", "connection", "content-length", "host", "keep-alive", "transfer-encoding"}

errors = {-4: ConnectionError, -6: TimeoutError}


class Connection:
    """A transport, as _streams.py describes it, for one request."""

    def __init__(self, scheme: str, name: str, port: int) -> None:
        name = f"[{name}]" if ":" in name else name
        self.origin = f"{scheme}://{name}" + ("" if port == {"http": 80, "https": 443}[scheme] else f":{port}")
        self.sent = bytearray()

    def send(self, data: bytes | bytearray, timeout: float | None = None) -> None:
        self.sent += data

    def readable(self) -> bool:
        """Reports whether select should call the socket readable."""
        return bool(self.sent)

    def receive(self, timeout: float | None) -> bytes:
        if not self.sent:
            return b""
        head, _, body = bytes(self.sent).partition(b"\r\n\r\n")
        self.sent.clear()
        first, *lines = head.decode("latin-1").split("\r\n")
        if first.count(" ") < 2:
            raise OSError(f"connect to {self.origin}: a handler's sockets carry only HTTP and PostgreSQL's protocol")
        method, path, _ = first.split(" ", 2)
        headers = dict(line.split(": ", 1) for line in lines)
        if any(name.lower() == "transfer-encoding" for name in headers):
            body = joined(body)
        headers = {name: value for name, value in headers.items() if name.lower() not in left_out}
        try:
            response = fetch(self.origin + path, method=method, headers=headers, body=body, timeout=timeout or None)
        except HostError as e:
            if e.code in errors:  # packages expect these, and often try again
                raise errors[e.code](str(e)) from None
            raise
        kept = [line for line in host.http_header("").split(b"\n")
                if line and line.split(b":")[0].decode().lower() not in left_out]
        phrases = getattr(sys.modules.get("http.client"), "responses", {})
        status = f"HTTP/1.1 {response.status} {phrases.get(response.status, '')}".encode()
        length = b"Content-Length: %d" % len(response.body)
        return b"\r\n".join([status, *kept, b"Connection: close", length, b"", response.body])

    def close(self) -> None:
        self.sent.clear()


def joined(chunks: bytes) -> bytes:
    """Returns a body that was sent in chunks."""
    body = b""
    while chunks:
        line, _, chunks = chunks.partition(b"\r\n")
        size = int(line, 16)
        body, chunks = body + chunks[:size], chunks[size + 2:]
    return body

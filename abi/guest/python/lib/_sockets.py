"""Lets http.client, and so urllib.request and requests, send their requests through the host: a socket collects a
request, and its answer is the host's response. The host checks permissions, does TLS and follows redirects.

A socket that begins with the bytes of another protocol becomes a stream instead; see _streams.py."""

import sys
from io import BytesIO

import _guesthand as host
import _streams
from guesthand import HostError, fetch

# Headers that the host sets itself, or that describe the connection.
left_out = {"accept-encoding", "connection", "content-length", "host", "keep-alive", "transfer-encoding"}

errors = {-4: ConnectionError, -6: TimeoutError}


class Socket:
    scheme = "http"
    timeout = None
    stream = None

    def __init__(self, family=-1, type=-1, proto=-1, fileno=None):
        self.sent = bytearray()
        self.answer = None

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.close()

    def connect(self, address):
        self.address = address

    def sendall(self, data):
        if self.stream:
            self.stream.send(data)
        else:
            self.sent += data

    def send(self, data):
        self.sendall(data)
        return len(data)

    def streams(self):
        """Reports whether the socket is a stream. What it has sent when it first reads decides that."""
        if not self.stream and (stream := _streams.connect(self.address, self.sent)):
            self.stream = stream
            stream.send(self.sent)
            self.sent.clear()
        return bool(self.stream)

    def makefile(self, mode="r", buffering=None, **text):
        if not self.sent or self.streams():
            return _streams.makefile(self, mode, buffering, **text)
        return BytesIO(self.exchange())

    def recv(self, size, flags=0):
        if self.streams():
            return self.stream.read(size, self.timeout)
        self.answer = self.answer or BytesIO(self.exchange())
        return self.answer.read(size)

    def recv_into(self, buffer, size=0, flags=0):
        data = self.recv(size or len(buffer))
        buffer[:len(data)] = data
        return len(data)

    def exchange(self):
        """Makes the request that was sent, and returns the response as it would come from the network."""
        head, _, body = bytes(self.sent).partition(b"\r\n\r\n")
        self.sent.clear()
        first, *lines = head.decode("latin-1").split("\r\n")
        if first.count(" ") < 2:
            raise OSError(f"connect to {self.address[0]}: a handler's sockets carry only HTTP and PostgreSQL's protocol")
        method, path, _ = first.split(" ", 2)
        headers = dict(line.split(": ", 1) for line in lines)
        if any(name.lower() == "transfer-encoding" for name in headers):
            body = joined(body)
        name, port = self.address[:2]
        name = f"[{name}]" if ":" in name else name
        port = "" if port == {"http": 80, "https": 443}[self.scheme] else f":{port}"
        headers = {name: value for name, value in headers.items() if name.lower() not in left_out}
        try:
            response = fetch(f"{self.scheme}://{name}{port}{path}", method=method, headers=headers, body=body,
                             timeout=self.timeout or None)
        except HostError as e:
            if e.code in errors:  # packages expect these, and often try again
                raise errors[e.code](str(e)) from None
            raise
        lines = [line for line in host.http_header("").split(b"\n") if line.split(b":")[0].decode().lower() not in left_out]
        phrases = getattr(sys.modules.get("http.client"), "responses", {})
        first = f"HTTP/1.1 {response.status} {phrases.get(response.status, '')}".encode()
        lines = [first, *filter(None, lines), b"Connection: close",
                 b"Content-Length: %d" % len(response.body)]
        return b"\r\n".join([*lines, b"", response.body])

    def settimeout(self, timeout):
        self.timeout = timeout

    def gettimeout(self):
        return self.timeout

    def nothing(self, *args):
        pass

    shutdown = setsockopt = setblocking = nothing

    def close(self):
        if self.stream:
            self.stream.close()

    def listen(self, *args):
        raise OSError("a handler cannot accept connections")

    accept = listen

    def fileno(self):
        return -1


def joined(chunks):
    """Returns a body that was sent in chunks."""
    body = b""
    while chunks:
        size, _, chunks = chunks.partition(b"\r\n")
        size = int(size, 16)
        body, chunks = body + chunks[:size], chunks[size + 2:]
    return body


def getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
    """The host finds the address, so the name takes its place."""
    return [(2, 1, 6, "", (host, int(port or 0)))]

"""Lets http.client, and so urllib.request and requests, send their requests through the host: a socket collects a
request, and its answer is the host's response. The host checks permissions, does TLS and follows redirects.

A socket that begins with the bytes of another protocol becomes a stream instead; see _streams.py."""

from io import BytesIO

import _http
import _streams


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
        connection = _http.Connection(self.scheme, *self.address[:2])
        connection.send(self.sent)
        self.sent.clear()
        return b"".join(iter(lambda: connection.receive(self.timeout), b""))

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


def getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
    """The host finds the address, so the name takes its place."""
    return [(2, 1, 6, "", (host, int(port or 0)))]

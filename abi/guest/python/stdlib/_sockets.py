"""Python's sockets. One that connects to a server in tcp.allow is a real connection of the host. For all others, the
first bytes say whether they carry a request of HTTP, or go to the handler's database; see _streams.py."""

import errno
import sys
from _weakref import ref

import _lookups
import _names
import _refusals
import _select
import _socket
import _streams
import _tcp
from guesthand import _unfinished


class Socket:
    scheme = "http"
    timeout = None
    stream = None
    address = None
    connection = None  # the stream's transport, if that is TCP
    server_hostname = None
    number = None
    files = 0  # from makefile; they keep the stream open
    closed = False

    def __init__(self, family=-1, type=-1, proto=-1, fileno=None):
        self.family = _socket.AF_INET if family == -1 else family
        self.type = _socket.SOCK_STREAM if type == -1 else type
        self.proto = max(proto, 0)
        self.timeout = _socket.getdefaulttimeout()
        self.sent = bytearray()

    def __getattr__(self, name):
        return _names.find("socket.socket", name, sys._getframe(1), "object of")

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.close()

    def connect(self, address):
        self.address = address
        if isinstance(address, tuple) and _tcp.is_listed(*address[:2]):
            self.open()

    def connect_ex(self, address):
        try:
            self.address = address
            self.open()
        except OSError as e:
            return e.errno or errno.EAGAIN
        return 0

    def open(self):
        """Returns the stream. If there is none yet, it connects to the server, or raises why it may not."""
        if self.stream:
            return self.stream
        if self.type == _socket.SOCK_DGRAM or not isinstance(self.getpeername(), tuple):
            self.sendto()
        connection = _tcp.Connection(*self.address[:2])
        try:
            connection.call("tcp_connect", self.timeout or None)
            if self.scheme == "https":
                connection.start_tls(self.server_hostname or "", self.timeout or None)
        except BaseException:
            connection.close()
            raise
        self.connection = connection
        return self.begin(_streams.Stream(connection))

    def begin(self, stream):
        self.stream = stream
        _unfinished.steps.pop(self, None)
        sent, self.sent = self.sent, bytearray()
        stream.send(sent, self.timeout)
        return stream

    def start_tls(self, server_hostname):
        self.scheme = "https"
        self.server_hostname = server_hostname
        if self.connection:
            self.stream.received.read()  # it must not count as encrypted
            self.connection.start_tls(server_hostname or "", self.timeout or None)

    def sendall(self, data, flags=0):
        if self.stream:
            self.stream.send(data, self.timeout)
            return
        self.sent += data
        if stream := _streams.connect(self.scheme, self.getpeername(), self.sent):
            self.begin(stream)
        elif not _streams.undecided(self.sent):
            _unfinished.steps.pop(self, None)
            self.open()
        elif self.sent:
            place = _unfinished.origin()[0]
            _unfinished.at_end(self, lambda: _unfinished.dropped(f"a write to {self.address}, which tcp.allow lacks", place))

    def send(self, data, flags=0):
        self.sendall(data)
        return len(data)

    def sendto(self, *args):
        _refusals.other_socket()

    def makefile(self, mode="r", buffering=None, **text):
        file = _streams.makefile(self, mode, buffering, **text)
        if "w" in mode and self.connection:
            _unfinished.at_end(object(), lambda kept=ref(file): flush(kept()))
        return file

    def recv(self, size, flags=0):
        data = self.open().read(size, 0 if flags & constants["MSG_DONTWAIT"] else self.timeout)
        if flags & constants["MSG_PEEK"]:
            self.stream.received.seek(-len(data), 1)
        elif flags & constants["MSG_WAITALL"]:
            while more := self.stream.read(size - len(data), self.timeout):
                data += more
        return data

    def recv_into(self, buffer, size=0, flags=0):
        data = self.recv(size or len(buffer), flags)
        buffer[:len(data)] = data
        return len(data)

    def readable(self):
        return bool(self.stream) and self.stream.readable()

    def settimeout(self, timeout):
        self.timeout = timeout

    def gettimeout(self):
        return self.timeout

    def setblocking(self, blocking):
        self.timeout = None if blocking else 0.0

    def getblocking(self):
        return self.timeout != 0

    def getpeername(self):
        if self.address is None:
            raise OSError(errno.ENOTCONN, "the socket is not connected")
        return self.address

    def getsockname(self):
        return "0.0.0.0", 0

    def getsockopt(self, *args):
        return 0

    def nothing(self, *args):
        pass

    setsockopt = do_handshake = nothing

    def shutdown(self, how):
        if self.connection and how == constants["SHUT_WR"]:  # close follows the others
            self.connection.shutdown(self.timeout or None)

    def close(self):
        self.closed = True
        if self.stream and not self.files:
            if deliver := _unfinished.steps.get(self.stream.transport):
                deliver()
            self.stream.close()

    def listen(self, *args):
        raise _refusals.watched(OSError("a handler cannot accept connections"))

    accept = bind = listen

    def fileno(self):
        if self.closed and not self.files:
            return -1
        self.number = self.number or _select.register(self)
        return self.number


def flush(file):
    """Python does this at its exit for each file that is still open."""
    if file and not file.closed:
        file.flush()


def gethostname():
    return _lookups.own_name()


def getnameinfo(address, flags):
    return address[0], str(address[1])


# Libraries use these without asking whether they exist. The values are those of Linux, unless WASI has its own.
constants = {name: getattr(_socket, name, value) for name, value in {
    "SO_REUSEADDR": 2, "SO_ERROR": 4, "SO_SNDBUF": 7, "SO_RCVBUF": 8, "SO_KEEPALIVE": 9, "SO_LINGER": 13,
    "SO_RCVTIMEO": 20, "SO_SNDTIMEO": 21, "SOL_TCP": 6, "TCP_NODELAY": 1, "TCP_KEEPIDLE": 4, "TCP_KEEPINTVL": 5,
    "TCP_KEEPCNT": 6, "MSG_PEEK": 2, "MSG_DONTWAIT": 64, "MSG_WAITALL": 256, "SHUT_WR": 1, "AI_PASSIVE": 1,
    "AI_CANONNAME": 2, "AI_NUMERICHOST": 4, "AI_ADDRCONFIG": 32, "AI_NUMERICSERV": 1024, "NI_NUMERICHOST": 1,
    "NI_NUMERICSERV": 2, "EAI_NONAME": -2, "EAI_AGAIN": -3,
}.items()}


def adapt(socket):
    vars(socket).update(constants, socket=Socket, getaddrinfo=_lookups.getaddrinfo, getnameinfo=getnameinfo,
                        gethostname=gethostname, gethostbyname=_lookups.gethostbyname,
                        gethostbyname_ex=_lookups.gethostbyname_ex, gethostbyaddr=_lookups.gethostbyaddr)
    _select.adapt()

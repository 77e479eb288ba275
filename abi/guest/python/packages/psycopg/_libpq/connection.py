"""A connection with libpq's functions. Commands are collected until a flush, which also brings their answer, or its
first part. So psycopg never has to wait."""

from collections.abc import Callable, Sequence
from typing import Any, NoReturn, Self

from _refusals import counted, watched
from guesthand import HostError, _wire

from . import conninfo
from .answers import CLOSE, DESCRIBE, EXECUTE, PREPARE, QUERY, SYNC, Answers
from .driver import ConninfoOption, NotSupportedError, OperationalError, pg2pyenc
from .result import COPY_IN, COPY_OUT, FATAL_ERROR, SINGLE_TUPLE, TUPLES_CHUNK, PGresult

Buffer = bytes | bytearray | memoryview
Values = Sequence[Buffer | None] | None
Numbers = Sequence[int] | None

# From the enumerations of psycopg.pq.
_OK, _BAD = 0, 1
_POLLING_FAILED, _POLLING_OK = 0, 3
_ACTIVE, _UNKNOWN = 1, 4
_PING_OK, _PING_NO_RESPONSE = 0, 2

_PROTOCOL = b"\0\3\0\0"

# The rehearsal replaces this. It is not in PGconn, because a change to a class undoes what Python has specialised.
link_type = _wire.Connection


def _option(key: bytes) -> Any:
    return property(lambda self: self._options.get(key, b""))


def _absent(what: str) -> Callable[..., NoReturn]:
    def refuse(*arguments: object, **named: object) -> NoReturn:
        raise watched(NotSupportedError(f"{what} is not available in a handler"))

    return refuse


class PGconn(Answers):
    nonblocking = 0
    notify_handler: Callable[[Any], None] | None = None
    protocol_version = 3
    full_protocol_version = 30000
    needs_password = used_password = used_gssapi = ssl_in_use = False  # they describe the way to the host
    tty = b""
    pgconn_ptr = None  # there is no structure in C

    db = _option(b"dbname")
    user = _option(b"user")
    password = _option(b"password")
    host = _option(b"host")
    hostaddr = _option(b"hostaddr")
    port = _option(b"port")
    options = _option(b"options")

    trace = set_trace_flags = untrace = _absent("libpq's trace")
    encrypt_password = change_password = _absent("libpq's encryption of passwords")

    def __init__(self, options: dict[bytes, bytes]) -> None:
        self.status = _BAD
        self._options = options
        self._open()

    def __del__(self) -> None:
        self.finish()

    def __repr__(self) -> str:
        from psycopg.pq.misc import connection_summary
        return f"<psycopg.pq.PGconn {connection_summary(self)} at 0x{id(self):x}>"

    # ---- Connecting

    @classmethod
    def connect(cls, text: bytes) -> Self:
        options = {b"user": b"guesthand"} | conninfo.defaults()
        options |= {key: value for key, value in conninfo.read(text).items() if value}
        return cls({b"dbname": options[b"user"]} | options)

    connect_start = connect

    def _open(self) -> None:
        Answers.__init__(self)
        self._out = bytearray()
        self._due = False  # _out ends with a message that the server answers
        host = (self.host or self.hostaddr).decode()
        self._link = link_type("" if host.startswith("/") else host, parts=True)  # a socket's folder names no database
        try:
            self._commands.append(QUERY)
            self._receive(self._link.exchange(self._startup()))
        except (HostError, NotSupportedError) as e:
            self._fail({ord("M"): str(e).encode()})
        self._results.clear()
        self.status = _BAD if self._error else _OK

    def _startup(self) -> bytes:
        """Returns the first packet. The host refuses what it cannot honour, such as another encoding."""
        get = self._options.get
        if get(b"service"):
            raise counted(NotSupportedError("a handler has no service file; set host to the name of its database"))
        if get(b"target_session_attrs") in (b"read-only", b"standby"):
            raise counted(NotSupportedError("the host chooses the server, so target_session_attrs belongs in its URL"))
        values = {b"user": self.user, b"database": self.db,
                  b"application_name": get(b"application_name") or get(b"fallback_application_name")}
        values |= {key: get(key) for key in (b"client_encoding", b"options", b"replication")}
        return _wire.message(b"", _PROTOCOL + b"".join([b"%b\0%b\0" % kv for kv in values.items() if kv[1]]) + b"\0")

    def connect_poll(self) -> int:
        return _POLLING_OK if self.status == _OK else _POLLING_FAILED

    def finish(self) -> None:
        if self.status == _OK:
            self.status = _BAD
            self._link.close()

    def reset(self) -> None:
        self.finish()
        self._open()

    reset_start = reset
    reset_poll = connect_poll

    @classmethod
    def ping(cls, text: bytes) -> int:
        return _PING_OK if cls.connect(text).status == _OK else _PING_NO_RESPONSE

    # ---- State

    @property
    def info(self) -> list[ConninfoOption]:
        return conninfo.options(self._options)

    @property
    def transaction_status(self) -> int:
        if self.status != _OK:
            return _UNKNOWN
        return _ACTIVE if self._commands or self._results else self._transaction

    def parameter_status(self, name: bytes) -> bytes | None:
        return self._settings.get(name)

    @property
    def error_message(self) -> bytes:
        return self._error.error_message if self._error else b""

    def get_error_message(self, encoding: str = "") -> str:
        return (self._error or PGresult(FATAL_ERROR)).get_error_message(encoding or self._encoding)

    @property
    def _encoding(self) -> str:
        name = self._settings.get(b"client_encoding", b"UTF8")
        return "utf-8" if name in (b"UTF8", b"UNICODE") else str(pg2pyenc(name))

    @property
    def server_version(self) -> int:
        major, _, minor = self._settings.get(b"server_version", b"0").split()[0].partition(b".")
        return int(major) * 10000 + int(minor or 0)

    @property
    def socket(self) -> int:
        if self.status != _OK:
            raise OperationalError("the connection is closed")
        return -1  # there is no descriptor to wait for

    # ---- Sending

    def _send(self, command: int, messages: bytes) -> None:
        if self.status != _OK:
            raise OperationalError("the connection is closed")
        if not self._pipeline and (self._commands or self._results):
            raise OperationalError("sending query failed: another command is already in progress")
        self._error = None
        self._commands.append(command)
        self._out += messages
        if not self._pipeline:
            self._out += b"" if command == QUERY else _wire.SYNC
            self._due = True
        elif command == SYNC:
            self._due = True
        elif self._aborted:
            self._skip()
        elif len(self._out) >= _wire.CHUNK:
            self.send_flush_request()

    def flush(self) -> int:
        if self._due:
            out, self._out, self._due = self._out, bytearray(), False
            try:
                answer = self._link.exchange(out)
            except HostError as e:
                self.finish()  # the commands and their answers would be out of step
                raise OperationalError(str(e)) from None
            self._receive(answer)
        elif self._link.more and not self._results and not self._copying_out:
            self._receive(self._link.next_part())
        return 0

    def send_query(self, command: bytes) -> None:
        if self._pipeline:
            raise OperationalError("sending query failed: a simple query is not allowed in pipeline mode")
        self._send(QUERY, _wire.message(b"Q", _text(command) + b"\0"))

    def send_query_params(self, command: bytes, param_values: Values, param_types: Numbers = None,
                          param_formats: Numbers = None, result_format: int = 0) -> None:
        run = _wire.execute(b"", _counted(param_values), param_formats or (), result_format)
        self._send(EXECUTE, _wire.parse(b"", _text(command), param_types) + run)

    def send_prepare(self, name: bytes, command: bytes, param_types: Numbers = None) -> None:
        self._send(PREPARE, _wire.parse(_text(name), _text(command), _counted(param_types)))

    def send_query_prepared(self, name: bytes, param_values: Values, param_formats: Numbers = None,
                            result_format: int = 0) -> None:
        self._send(EXECUTE, _wire.execute(_text(name), _counted(param_values), param_formats or (), result_format))

    def send_describe_prepared(self, name: bytes) -> None:
        self._send(DESCRIBE, _wire.message(b"D", b"S%b\0" % _text(name)))

    def send_describe_portal(self, name: bytes) -> None:
        self._send(DESCRIBE, _wire.message(b"D", b"P%b\0" % _text(name)))

    def send_close_prepared(self, name: bytes) -> None:
        self._send(CLOSE, _wire.message(b"C", b"S%b\0" % _text(name)))

    def send_close_portal(self, name: bytes) -> None:
        self._send(CLOSE, _wire.message(b"C", b"P%b\0" % _text(name)))

    @staticmethod
    def _blocking(send: Callable[..., None]) -> Callable[..., PGresult]:
        def run(self: "PGconn", /, *arguments: Any, **named: Any) -> PGresult:
            send(self, *arguments, **named)
            last = PGresult(FATAL_ERROR)
            while last.status not in (COPY_IN, COPY_OUT) and (result := self.get_result()):
                last = result
            return last

        return run

    exec_ = _blocking(send_query)
    exec_params = _blocking(send_query_params)
    prepare = _blocking(send_prepare)
    exec_prepared = _blocking(send_query_prepared)
    describe_prepared = _blocking(send_describe_prepared)
    describe_portal = _blocking(send_describe_portal)
    close_prepared = _blocking(send_close_prepared)
    close_portal = _blocking(send_close_portal)

    # ---- Results

    def is_busy(self) -> int:
        if self._link.more:
            self.flush()
        return not self._results and bool(self._commands) and not self._copying and not self._copying_out

    def consume_input(self) -> None:
        self.flush()

    def get_result(self) -> PGresult | None:
        if not self._results:
            self.flush()
            if not self._results:
                if self._copying_out:
                    return PGresult(COPY_OUT)
                return PGresult(COPY_IN) if self._copying else None
        result = self._results.popleft()
        if result and result.status == COPY_OUT:
            self._copied, self._pieces = result.answer, iter(result.rows)
        return result

    def take_results(self) -> list[PGresult] | None:
        """Flushes, and returns all results of a command. In a pipeline or a COPY it takes none, and returns None."""
        self.flush()
        if self._pipeline or self._commands:
            return None
        results = []
        for result in self._results:
            if result is None or result.status == COPY_OUT:
                return None
            results.append(result)
        self._results.clear()
        return results

    def notifies(self) -> None:
        """The host refuses LISTEN, so there is never a notification."""

    def set_single_row_mode(self) -> None:
        self._chunk = SINGLE_TUPLE, 1

    def set_chunked_rows_mode(self, size: int) -> None:
        self._chunk = TUPLES_CHUNK, size

    def make_empty_result(self, exec_status: int) -> PGresult:
        return PGresult(exec_status)

    def get_cancel(self) -> "PGcancel":
        return PGcancel(self._link)

    def cancel_conn(self) -> "PGcancelConn":
        return PGcancelConn(self._link)

    # ---- COPY

    def put_copy_data(self, buffer: Buffer) -> int:
        self._put_copy(_wire.message(b"d", bytes(buffer)))
        if len(self._out) >= _wire.CHUNK:
            self._due = True
            self.flush()
        return 1

    def put_copy_end(self, error: bytes | None = None) -> int:
        self._put_copy(_wire.message(b"f", error.replace(b"\0", b" ") + b"\0") if error else _wire.message(b"c", b""))
        if self._commands[0] != QUERY:  # the server has ignored the first Sync
            self._out += _wire.SYNC
        self._copying, self._due = False, True
        return 1

    def _put_copy(self, message: bytes) -> None:
        if not self._copying:
            raise OperationalError("sending copy data failed: no COPY in progress")
        self._out += message

    def get_copy_data(self, async_: int) -> tuple[int, memoryview]:
        if self._pieces is None:
            raise OperationalError("receiving copy data failed: no COPY in progress")
        while True:
            for at in self._pieces:
                if size := _wire.int32_at(self._copied, at - 4)[0] - 4:
                    return size, memoryview(self._copied[at:at + size])
            if self._results or not self._copying_out:  # this COPY has ended
                break
            self._receive(self._link.next_part())
        self._copied, self._pieces = b"", None
        return -1, memoryview(b"")

    # ---- Pipelines

    @property
    def pipeline_status(self) -> int:
        return self._pipeline + self._aborted

    def enter_pipeline_mode(self) -> None:
        if not self._pipeline and (self._commands or self._results):
            raise OperationalError("cannot enter pipeline mode, connection not idle")
        self._pipeline = True

    def exit_pipeline_mode(self) -> None:
        if self._pipeline and (self._commands or self._results):
            raise OperationalError("cannot exit pipeline mode with uncollected results")
        self._pipeline = self._aborted = False

    def pipeline_sync(self) -> None:
        if not self._pipeline:
            raise OperationalError("connection not in pipeline mode")
        self._send(SYNC, _wire.SYNC)

    def send_flush_request(self) -> None:
        if self._commands:  # else all answers are here
            self._out += _wire.FLUSH
            self._due = True


def _text(text: bytes) -> bytes:
    if 0 in text:  # libpq would silently drop the rest
        raise OperationalError("a statement or its name cannot contain the character NUL")
    return text


def _counted(values: Sequence[Any] | None) -> Sequence[Any]:
    if values and len(values) > _wire.MOST_PARAMETERS:
        raise OperationalError(f"number of parameters must be between 0 and {_wire.MOST_PARAMETERS}")
    return values or ()


class PGcancel:
    """The script stands still while the server runs a statement. So a request to cancel only has an effect on an
    answer that comes in parts."""

    def __init__(self, link: _wire.Connection) -> None:
        self._link = link

    def cancel(self) -> None:
        self._link.cancel()

    def free(self) -> None:
        pass


class PGcancelConn(PGcancel):
    status = _OK
    socket = -1
    error_message = b""
    start = blocking = PGcancel.cancel
    reset = finish = PGcancel.free

    def poll(self) -> int:
        return _POLLING_OK

    def get_error_message(self, encoding: str = "utf-8") -> str:
        return ""

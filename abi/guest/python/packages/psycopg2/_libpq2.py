"""Connects psycopg2 to _libpq. The C files in ../../native/psycopg2 call this, and take None for a failure."""

import re
from collections.abc import Callable
from typing import Any, NoReturn

from _libpq import Escaping, PGconn, PGresult, conninfo
from _libpq.driver import NotSupportedError, OperationalError
from _libpq.result import FATAL_ERROR
from _refusals import counted

_MESSAGE, _POSITION, _CONTEXT = b"MPW"
_WIDTH, _MARGIN = 60, 10  # of a statement's line in an error, and of its part behind the position
_absent = {
    "asynchronous": "a handler has no asynchronous connections and no wait callback; use a plain connection",
    "large": "a handler has no lobject; use the SQL functions lo_from_bytea, lo_get and lo_put",
    "password": "a handler has no encrypt_password; let the server encrypt it",
}

read = getattr
finish = PGconn.finish
setting = PGconn.parameter_status


class Failed:
    """A connection that was never made."""

    status = 1  # CONNECTION_BAD

    def __init__(self, why: str) -> None:
        self.error_message = why.encode() + b"\n"


def connect(text: bytes) -> PGconn | Failed:
    try:
        return PGconn.connect(text)
    except OperationalError as e:
        return Failed(str(e))


def connect_later() -> Failed:
    return Failed(_absent["asynchronous"])


def parse(text: bytes) -> dict[bytes, bytes] | bytes:
    try:
        return conninfo.read(text)
    except OperationalError as e:
        return f"{e}\n".encode()


def keep(c: PGconn, name: str) -> Any:
    """C uses the value after the call."""
    value = vars(c)["kept " + name] = getattr(c, name)
    return value


def on_notice(c: PGconn, function: Callable[[bytes], None]) -> None:
    def handle(notice: PGresult) -> None:
        notice.fields.pop(_CONTEXT, None)  # libpq shows it only for errors
        function(notice.error_message)

    c.notice_handler = handle


def cancel(c: PGconn) -> None:
    c.get_cancel().cancel()


def guarded(function: Callable[..., Any]) -> Callable[..., Any]:
    """Makes a failure the connection's error, from which psycopg2 makes its own exception."""
    def run(c: PGconn | None, *arguments: Any) -> Any:
        try:
            return function(c, *arguments)
        except (OperationalError, NotSupportedError) as e:
            if c is None:
                raise
            c._error = PGresult(FATAL_ERROR)
            c._error.fields = {_MESSAGE: str(e).encode()}
            return None

    return run


@guarded
def refuse(c: PGconn | None, what: str) -> NoReturn:
    raise counted(NotSupportedError(_absent[what]))


@guarded
def execute(c: PGconn, statement: bytes) -> tuple[Any, ...]:
    if c._commands or c._results:
        abandon_copy(c)
    return flat(c.exec_(statement), statement)


def abandon_copy(c: PGconn) -> None:
    """psycopg2 leaves a COPY unfinished if its file raises an error. libpq ends it before the next statement."""
    while True:
        if c._copying:
            c.put_copy_end(b"COPY terminated by new PQexec")
        while c._pieces is not None:
            c.get_copy_data(0)
        if c.get_result() is None:
            return


next_result = guarded(lambda c: (result := c.get_result()) and flat(result, b""))
put = guarded(PGconn.put_copy_data)
put_end = guarded(PGconn.put_copy_end)
get = guarded(lambda c: bytes(c.get_copy_data(0)[1]) or False)
quote = guarded(lambda c, how, text: getattr(Escaping(c), how)(text))


def flat(r: PGresult, statement: bytes) -> tuple[Any, ...]:
    """Returns a result in the order of result.c."""
    count = r.command_tuples
    message = r.error_message
    if statement and (position := r.fields.get(_POSITION)):
        message = message.replace(b" at character " + position, pointer(statement, int(position) - 1), 1)
    return (r.status, tuple(r.columns), r.answer, r.rows if r.ntuples else [], r.command_status or b"",
            b"" if count is None else b"%d" % count, message, r.fields)


def pointer(statement: bytes, position: int) -> bytes:
    """Shows the place of an error as libpq does."""
    text = statement.decode(errors="replace").replace("\t", " ")
    before = re.split("\r\n?|\n", text[:position])
    at = len(before[-1])
    line = before[-1] + re.split("[\r\n]", text[position:], maxsplit=1)[0]
    end = min(len(line), max(_WIDTH, at + _MARGIN))
    begin = max(0, end - _WIDTH)
    label = f"LINE {len(before)}: {'...' if begin else ''}"
    return f"\n{label}{line[begin:end]}{'...' if end < len(line) else ''}\n{' ' * (len(label) + at - begin)}^".encode()

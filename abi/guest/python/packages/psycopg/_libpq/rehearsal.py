"""Takes psycopg through some statements while the module starts, without the host. Python specialises code that has run
a few times, and psycopg fills caches on first use. Without a rehearsal each message does both again, which adds half to
its cost."""

import gc
import re
from contextlib import suppress
from struct import pack
from types import FunctionType

import psycopg
from guesthand._wire import Connection, message

from . import connection

_ROUNDS = 8  # Python has specialised a function by then
_CACHED = 128  # psycopg remembers that many statements
_LONGEST = 4096  # and none that is longer
_columns = [(23, b"7"), (25, b"tea"), (1009, b"{a}")]  # the type and the value of each
_statement = re.compile(r"\s*(SELECT|INSERT|UPDATE|DELETE|WITH)\s", re.IGNORECASE)


class Prompter(Connection):
    """Gives every statement the same answer."""

    def exchange(self, data: bytes | bytearray) -> bytes:
        answer = b""
        if data.startswith(b"P"):
            answer += message(b"1", b"") + message(b"2", b"")
        if b"SELECT" in data:
            count = pack("!h", len(_columns))
            answer += message(b"T", count + b"".join(b"a\0" + pack("!6xIhih", oid, -1, -1, 0) for oid, _ in _columns))
            answer += message(b"D", count + b"".join(pack("!i", len(value)) + value for _, value in _columns))
        elif answer:
            answer += message(b"n", b"")
        return answer + message(b"C", b"SELECT 1\0") + message(b"Z", b"T" if b"BEGIN" in data else b"I")


def rehearse() -> None:
    connection.link_type = Prompter
    try:
        # Code is specialised for one class at a time. The usual cursor comes first, and the other one runs too seldom
        # to take its place.
        for cursor in [psycopg.Cursor] * _ROUNDS + [psycopg.ClientCursor] * 2:
            with psycopg.Connection.connect("postgres://main", cursor_factory=cursor) as db:
                db.execute("SELECT %s, %s, %s", [7, "tea", ["a"]]).fetchone()
                db.execute("SELECT %s", [7]).fetchall()
                db.execute("INSERT %s", ["tea"])
                with db.transaction():
                    list(db.execute("SELECT"))
        with psycopg.Connection.connect("postgres://main") as db:
            for text in _own_statements()[:_CACHED]:
                # psycopg finds and remembers the placeholders before it sees that their values are missing.
                with suppress(psycopg.Error, TypeError, UnicodeError):
                    db.execute(text, ())
    finally:
        connection.link_type = Connection


def _own_statements() -> list[str]:
    """Returns the constants that look like statements with placeholders, from the functions in the author's files.
    Only these files have relative names."""
    found: set[str] = set()
    for function in gc.get_objects():
        if type(function) is FunctionType and not function.__code__.co_filename.startswith(("/", "<")):
            code = function.__code__
            for value in (*code.co_consts, *map(function.__globals__.get, code.co_names)):
                if type(value) is str and len(value) <= _LONGEST and "%" in value:
                    found.add(value)
    return sorted(filter(_statement.match, found))

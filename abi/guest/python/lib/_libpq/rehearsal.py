"""Takes psycopg through some statements while the module starts, without the host. Python specialises code that has run
a few times, and psycopg fills caches on first use. Without a rehearsal each message does both again, which adds half to
its cost."""

from struct import pack

import psycopg
from guesthand._wire import Connection, message

from .connection import PGconn

_ROUNDS = 8  # Python has specialised a function by then
_columns = [(23, b"7"), (25, b"tea"), (1009, b"{a}")]  # the type and the value of each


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
        return answer + message(b"C", b"SELECT 1\0") + message(b"Z", b"T" if b"BEGIN" in data else b"I")


def rehearse() -> None:
    PGconn.link_type = Prompter
    try:
        for _ in range(_ROUNDS):
            with psycopg.Connection.connect("postgres://main") as db:
                for cursor in psycopg.Cursor(db), psycopg.ClientCursor(db):
                    cursor.execute("SELECT %s, %s, %s", [7, "tea", ["a"]]).fetchone()
                    cursor.execute("SELECT %s", [7]).fetchall()
                db.execute("INSERT %s", ["tea"])
                with db.transaction():
                    db.execute("SELECT")
    finally:
        PGconn.link_type = Connection

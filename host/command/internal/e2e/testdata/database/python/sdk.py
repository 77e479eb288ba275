"""Uses the database without a library. The payload names a function."""

import socket
import struct
import sys
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import guesthand
from checks import raises, same

texts = ["", "NULL", 'a "b", {c} \\', "世界\n", None]


def handle(message):
    name, _, argument = message.text.partition(" ")
    globals()[name](argument)
    return "ok"


def echo(kind, value):
    return guesthand.sql(f"SELECT $1::{kind} AS v", value)[0]["v"]


def values(_):
    same("guesthand._sql" in sys.modules, True)  # it is in the image
    for kind, value in [
        ("int", None), ("bool", True), ("bool", False), ("int8", 2**63 - 1), ("float8", 0.1), ("float8", float("-inf")),
        ("numeric", Decimal("12345678901234567890.050")), ("text", "Grüße 'a' \\"), ("bytea", b"\0\\\xff"),
        ("jsonb", {"a": [2**70, None, "ü"]}), ("jsonb", []), ("json", [1, {"a": "b"}]), ("uuid", UUID(int=7)),
        ("date", date(2026, 1, 2)), ("timestamp", datetime(2026, 1, 2, 3, 4, 5, 600)), ("date", "infinity"),
        ("timestamptz", datetime(2026, 1, 2, 3, tzinfo=timezone(timedelta(hours=2)))), ("point", "(1,2)"),
        ("text[]", texts), ("int[]", []), ("int[]", [[1, None], [3, 4]]), ("bytea[]", [b"\0", b'"']),
        ("jsonb[]", [{"a": 1}, [2]]), ("timestamptz[]", [datetime(2026, 1, 2, tzinfo=UTC)]), ("bool[]", [True, False]),
        ("document", []), ("document", [1, "a"]), ("numbers", [1]),
    ]:
        same(echo(kind, value), value)
    same(echo("int[]", "[0:1]={1,2}"), [1, 2])
    same(echo("interval", timedelta(seconds=-0.5)), "-1 days +23:59:59.5")
    same(echo("timestamp", datetime(2026, 1, 2, 3, tzinfo=timezone(timedelta(hours=2)))), datetime(2026, 1, 2, 1))
    for kind, text, statement, *arguments in [
        (TypeError, "argument $2: a value of type set", "SELECT $1, $2", 1, {2}),
        (ValueError, "argument $1: PostgreSQL's text cannot contain", "SELECT $1", "\0"),
        (ValueError, "argument $1: 'utf-8' codec", "SELECT $1", "\ud800"),
        (ValueError, "several columns named a", "SELECT 1 AS a, 2 AS a"),
        (ValueError, "cannot copy", "COPY notes FROM STDIN"),
        (ValueError, "cannot copy", "COPY notes TO STDOUT"),
        (guesthand.SQLError, "42601", "SELEC $1", [1]),
    ]:
        with raises(kind, text):
            guesthand.sql(statement, *arguments)
    none = guesthand.sql("SELECT 1 AS a, 2 AS b WHERE false")
    same((list(none), none.columns, none.affected), ([], ("a", "b"), 0))


def write(name):
    same(guesthand.sql("INSERT INTO notes VALUES ($1)", name).affected, 1)
    with raises(guesthand.SQLError, "duplicate key") as caught:
        guesthand.sql("INSERT INTO notes VALUES ($1)", name)
    e = caught[0]
    same((e.sqlstate, e.constraint, e.detail), ("23505", "notes_pkey", f"Key (name)=({name}) already exists."))
    for end in "ROLLBACK", "COMMIT":
        guesthand.sql("BEGIN")
        guesthand.sql("INSERT INTO notes VALUES ($1)", f"{name} {end}")
        guesthand.sql(end)


def connect(host, port):
    """Returns a socket as a file, after the handshake."""
    s = socket.create_connection((host, port))
    s.sendall(struct.pack("!ii", 8, 80877103))
    same(s.recv(1), b"N")
    file = s.makefile("rwb")
    file.write(struct.pack("!ii", 16, 3 << 16))
    ask(file, b"user\0a\0\0")
    return file


def ask(file, data):
    """Returns the kinds of the messages in the answer."""
    file.write(data)
    file.flush()
    kinds = b""
    while not kinds.endswith(b"Z"):
        kind, size = struct.unpack("!ci", file.read(5))
        kinds += kind
        file.read(size - 4)
    return kinds


def query(file, text):
    return ask(file, b"Q" + struct.pack("!i", len(text) + 5) + text.encode() + b"\0")


early = connect("main", 80) if guesthand.config("connect") else None


def sockets(name):
    same(query(early, f"INSERT INTO notes VALUES ('{name}')"), b"CZ")
    same(query(early, f"SELECT '{'x' * 300_000}'"), b"TDCZ")
    with raises(TimeoutError, "sends nothing unasked"):
        early.read(1)
    dropped = connect("main", 5432)
    query(dropped, f"BEGIN; INSERT INTO notes VALUES ('{name} dropped')")
    del dropped  # ends its transaction, or the next statement would wait or fail
    same(query(early, f"INSERT INTO notes VALUES ('{name} dropped'); DELETE FROM notes WHERE name ~ 'dropped'"), b"CCZ")
    with raises(OSError, "not in tcp.allow"), socket.create_connection(("main", 5432)) as other:
        other.sendall(b"PING\r\n")
        other.recv(1)


def dial(host):
    connect(host, 5432)

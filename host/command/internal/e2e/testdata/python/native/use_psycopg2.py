import datetime
import decimal
import io
import os
import urllib.request

import psycopg2
from errors import error
from psycopg2 import extras, sql

url = os.environ.get("DATABASE_URL", "postgres://main")
db = psycopg2.connect(url)


def job():
    with db, db.cursor() as c:
        c.execute("SELECT n, 'tea', now() FROM generate_series(1, 1000) n")
        return c.fetchall()


class Full(io.StringIO):
    def write(self, text):
        raise OSError("full")


def use():
    yield len(job())
    db.set_client_encoding("UNICODE")
    c = db.cursor()
    c.execute("CREATE TABLE teas (n bigint PRIMARY KEY, t text)")
    extras.execute_values(c, "INSERT INTO teas VALUES %s", [(2**40, "it's \\ é"), (2, None), (3, "")])
    c.copy_from(io.StringIO("4\ttea\n"), "teas")
    yield error(c.copy_to, Full(), "teas")
    c.copy_to(copied := io.StringIO(), "teas")
    c.execute("SELECT %s, %s, %s, %s::jsonb, %s", [decimal.Decimal("1.10"), datetime.datetime(2040, 1, 2), [1, None],
                                                 extras.Json({"a": 1}), datetime.timedelta(40000, 1)])
    yield copied.getvalue(), c.fetchall(), c.description, c.rowcount
    with db.cursor("named", cursor_factory=extras.RealDictCursor) as named:
        named.execute(sql.SQL("SELECT * FROM {}").format(sql.Identifier("teas")))
        yield list(map(dict, named))
    c.execute("SELECT repeat('x', n * 1000) FROM generate_series(1, 70) n")  # it comes in parts
    yield sum(len(text) for text, in c)
    c.execute("DO $$BEGIN RAISE NOTICE 'tea'; END$$; SELECT %s", [b"\0\xff'"])
    yield bytes(c.fetchone()[0]), db.notices
    for statement in "INSERT INTO teas VALUES (2)", "SELECT 'é',\n nope", f"SELECT {'1, ' * 40}nope{', 1' * 40}":
        yield error(c.execute, statement)
        db.rollback()
    yield error(psycopg2.connect, "what=1")


def refusals():
    yield error(psycopg2.connect, url, async_=True), error(db.lobject), error(psycopg2.connect, host="other")
    db.rollback()


def write(step):
    with db, db.cursor() as c:
        c.execute("INSERT INTO steps (name) VALUES (%s) RETURNING id", [step])
        return c.fetchone()[0]


def steps():
    first = write("before")
    urllib.request.urlopen(os.environ["URL"], b"pay").close()
    yield write(f"after {first}")

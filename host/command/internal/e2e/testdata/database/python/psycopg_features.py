"""What psycopg needs from libpq. The payload names a function."""

import asyncio
import importlib.util

import psycopg
import psycopg_pool
from checks import raises, same
from psycopg import errors, sql
from psycopg.conninfo import conninfo_to_dict

url = "postgres://main"
early_pool = psycopg_pool.ConnectionPool(url, min_size=1, max_size=2, open=True)


def handle(message):
    with psycopg.connect(url) as db:
        db.execute("CREATE TEMP TABLE t (n int PRIMARY KEY, s text)")
        db.commit()
        globals()[message.text](db)
    return "ok"


def one(db, *query, **options):
    return db.execute(*query, **options).fetchone()[0]


named = "SELECT %(n)s + 41"


def rehearsed(db):
    cache = psycopg._queries._query2pg.cache_info
    before = cache().misses
    same((one(db, "SELECT %s + 40", [1]), one(db, named, {"n": 1}), cache().misses), (41, 42, before))
    with raises(psycopg.ProgrammingError, "placeholder"):
        db.execute("SELECT 7 % %s", [2])


def strings(db):
    for text, want in {
        "postgresql://a%40b:p%3A@[::1]:1,h/d?sslmode=require&application_name=x%20y": {
            "user": "a@b", "password": "p:", "host": "::1,h", "port": "1,", "dbname": "d", "sslmode": "require",
            "application_name": "x y"},
        "postgres:///d?host=main": {"dbname": "d", "host": "main"},
        r" host = main password='a \'b\\' user=c\ d dbname=''": {
            "host": "main", "password": "a 'b\\", "user": "c d", "dbname": ""},
    }.items():
        same(conninfo_to_dict(text), want)
    for text, error in {"host": 'missing "="', "a=b": 'invalid connection option "a"', "user='a": "unterminated",
                        "postgres://a%zz": "percent-encoded", "postgres://[a": "IPv6"}.items():
        with raises(psycopg.ProgrammingError, error):
            conninfo_to_dict(text)
    same((db.info.host, db.info.port, "host=main" in db.info.dsn, db.info.encoding), ("main", 5432, True, "utf-8"))
    for local in "", "host=/run/postgresql":
        with psycopg.connect(local, autocommit=True) as other:
            same(one(other, "SELECT 1"), 1)
    with raises(psycopg.OperationalError, "not granted"):
        psycopg.connect("host=other")
    with psycopg.connect(url, options="-c search_path=a", autocommit=True) as other:
        same(one(other, "SHOW search_path"), "a")
    with raises(psycopg.ProgrammingError, "NUL"):
        psycopg.connect(url, application_name="a\0search_path\0b")
    with raises(psycopg.OperationalError, "cannot connect with client_encoding"):
        psycopg.connect(url, client_encoding="latin1")
    same(importlib.util.find_spec("ctypes"), None)


def escaping(db):
    cursor = psycopg.ClientCursor(db)
    for value in "'; --", "\\'", "\\", "世界", b"\0'\\\xff", ["a'\\", None]:
        want = value if not isinstance(value, list) else '{"a\'\\\\",NULL}'
        same(one(cursor, "SELECT %s", [value]), want)
        same(one(db, "SELECT " + sql.quote(value)), want)
    same(db.execute(sql.SQL("SELECT 1 AS {}").format(sql.Identifier('a"b'))).description[0].name, 'a"b')
    with raises(psycopg.OperationalError, "NUL"):
        db.execute("DELETE FROM t\0 WHERE n = 1")


def settings(db):
    """Settings that change how the server reads a constant must not let a value end it."""
    with raises(psycopg.OperationalError, "cannot connect with standard_conforming_strings"):
        psycopg.connect(url, options="-c standard_conforming_strings=off")
    psycopg.connect(url, options="-c standard_conforming_strings=on").close()
    db.execute("SET standard_conforming_strings = off")
    for value in "\\'; --", "世\\'; --", b"\0'\\\xff":
        same(one(psycopg.ClientCursor(db), "SELECT %s", [value]), value)
    db.rollback()


def prepared(db):
    db.prepared_max = 2
    for _ in range(3):
        for n in range(4):
            same(one(db, f"SELECT %s + {n}", [1], prepare=True), 1 + n)
    db.rollback()  # sends DEALLOCATE ALL
    same([one(db, "SELECT %s::int", [n]) for n in range(8)], list(range(8)))
    with raises(errors.UndefinedTable):
        db.execute("SELECT * FROM absent", prepare=True)
    db.rollback()


def results(db):
    cursor = db.execute("INSERT INTO t VALUES (1), (2); SELECT 1.5::numeric(4, 2) AS a; SELECT")
    same((cursor.rowcount, cursor.statusmessage, cursor.nextset()), (2, "INSERT 0 2", True))
    same(tuple(cursor.description[0])[:6], ("a", 1700, None, None, 4, 2))
    same((cursor.nextset(), cursor.fetchall(), db.execute("").description), (True, [()], None))
    same([n for n, in cursor.stream("SELECT generate_series(1, 3)")], [1, 2, 3])
    rows = cursor.stream("SELECT generate_series(1, 5)", size=2)
    same(next(rows), (1,))
    rows.close()
    notices = []
    db.add_notice_handler(lambda notice: notices.append((notice.severity, notice.message_primary)))
    db.execute("DO $$ BEGIN RAISE NOTICE 'ü'; END $$")
    same(notices, [("NOTICE", "ü")])
    with raises(errors.UniqueViolation, "\nDETAIL:  Key (n)=(1) already exists.") as caught:
        db.execute("INSERT INTO t VALUES (1)")
    same((caught[0].diag.table_name, db.info.transaction_status.name), ("t", "INERROR"))
    db.rollback()
    with raises(psycopg.NotSupportedError, "notifications"):
        next(db.notifies())


def many(db):
    cursor = db.cursor()
    cursor.executemany("INSERT INTO t VALUES (%s, %s)", ((n, "x" * 5000) for n in range(120)))
    same(cursor.rowcount, 120)
    cursor.executemany("UPDATE t SET s = '' WHERE n = %s RETURNING n", [(1,), (2,)], returning=True)
    same((cursor.fetchone(), cursor.nextset(), cursor.fetchone()), ((1,), True, (2,)))
    with raises(errors.UniqueViolation):
        cursor.executemany("INSERT INTO t VALUES (%s, %s)", ((n, "x" * 5000) for n in range(100, 300)))
    db.rollback()
    db.autocommit = True
    with raises(errors.UniqueViolation):  # undoes all, as it is one batch
        cursor.executemany("INSERT INTO t VALUES (%s, %s)", ((n % 100, "x" * 5000) for n in range(120)))
    same(one(db, "SELECT count(*) FROM t"), 0)


def copy(db):
    cursor = db.cursor()
    rows = [(n, "\t\\世界" * 300) for n in range(200)]
    for form in "text", "binary":
        db.execute("DELETE FROM t")
        with cursor.copy(f"COPY t FROM STDIN (FORMAT {form})") as into:
            into.set_types(["int4", "text"])
            for row in rows:
                into.write_row(row)
        with cursor.copy(f"COPY t TO STDOUT (FORMAT {form})") as out:
            out.set_types(["int4", "text"])
            same(list(out.rows()) == rows, True)
        same(cursor.rowcount, 200)
    with raises(KeyError), cursor.copy("COPY t TO STDOUT"):
        raise KeyError
    with raises(KeyError), db.transaction(), cursor.copy("COPY t FROM STDIN") as into:
        into.write_row((500, ""))
        raise KeyError
    with raises(errors.InvalidTextRepresentation), db.transaction(), cursor.copy("COPY t FROM STDIN") as into:
        into.write("a\tb\n")
    same(one(db, "SELECT count(*) FROM t"), 200)


def cursors(db):
    with db.cursor("big", scrollable=True) as cursor:
        cursor.itersize = 2
        cursor.execute("SELECT generate_series(1, %s::int) AS n", [5])
        same((cursor.description[0].name, cursor.fetchmany(2)), ("n", [(1,), (2,)]))
        cursor.scroll(-1)
        same([n for n, in cursor], [2, 3, 4, 5])


def pipeline(db):
    with db.pipeline() as p:
        db.execute("INSERT INTO t VALUES (%s)", [1])
        a, b = db.execute("SELECT count(*) FROM t"), db.execute("SELECT 2")
        same((a.fetchone(), b.fetchone()), ((1,), (2,)))
        with db.transaction():
            db.execute("INSERT INTO t VALUES (2)")
        db.commit()
        with raises(errors.UniqueViolation):
            db.execute("INSERT INTO t VALUES (1)")
            db.execute("INSERT INTO t VALUES (3)")
            p.sync()
        db.rollback()
        with raises(errors.DivisionByZero):
            db.execute("SELECT 1 / 0").fetchone()
        with raises(errors.PipelineAborted):
            db.execute("SELECT 1").fetchone()
        db.rollback()
    same(one(db, "SELECT array_agg(n ORDER BY n) FROM t"), [1, 2])


def asynchronous(db):
    async def ask(pool, n):
        async with pool.connection() as conn:
            return (await (await conn.execute("SELECT %s::int", [n])).fetchone())[0]

    async def main():
        async with await psycopg.AsyncConnection.connect(url) as conn, conn.transaction():
            same([row async for row in await conn.execute("VALUES (1), (2)")], [(1,), (2,)])
        async with psycopg_pool.AsyncConnectionPool(url, min_size=1, max_size=2, open=False) as pool:
            same(await asyncio.gather(*(ask(pool, n) for n in range(4))), [0, 1, 2, 3])

    asyncio.run(main())


def pool(db):
    for _ in range(3):
        with early_pool.connection() as a, early_pool.connection() as b:
            same((one(a, "SELECT 1"), a is b), (1, False))
            with raises(psycopg_pool.PoolTimeout):
                early_pool.getconn()
    with psycopg_pool.NullConnectionPool(url, open=False) as null, null.connection() as conn:
        same(one(conn, "SELECT 1"), 1)
    with raises(psycopg.OperationalError, "not granted"):
        psycopg_pool.ConnectionPool("host=other", open=True)

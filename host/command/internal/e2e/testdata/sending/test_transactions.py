"""send_tx with each library. The Go test names the database in the environment."""

import os
import unittest
from contextlib import closing

import asyncpg
import psycopg
import psycopg2
import psycopg2.pool
import psycopg_pool
import sqlalchemy
from guesthand.client import Client, FakeClient, Invalid, Message, NotFound
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

URL = os.environ["DATABASE_URL"]
jobs = Client()


def url_for(driver):
    return URL.replace("postgres://", f"postgresql+{driver}://").partition("?")[0]


def stored(key):
    with psycopg.connect(os.environ["OWNER_URL"]) as db:
        columns = "queue, headers -> 'Guesthand-Priority' ? 'high', payload"
        return db.execute(f"SELECT {columns} FROM guesthand.messages WHERE key = %s", [key]).fetchall()


async def done(result):
    return await result if hasattr(result, "__await__") else result


class Transactions(unittest.IsolatedAsyncioTestCase):
    async def check(self, key, send, rollback, commit):
        """send takes a queue and a message. rollback also begins the next transaction."""
        message = Message("urgent", b"%s :a \\\xff", key=key, delay=3600)
        await done(send("renamed", message))
        await done(rollback())
        self.assertEqual(stored(key), [], key)
        self.assertFalse((await done(send("renamed", message))).duplicate, key)
        self.assertTrue((await done(send("In Tables", message))).duplicate, key)
        with self.assertRaises(NotFound, msg=key):
            await done(send("nowhere", message))
        await done(commit())
        self.assertEqual(stored(key), [("In Tables", True, message.payload)], key)

    async def check_with(self, key, transaction, db):
        await self.check(key, lambda queue, message: jobs.send_tx(transaction, queue, message), db.rollback, db.commit)

    async def test_psycopg(self):
        with psycopg.connect(URL) as db:
            await self.check_with("cursor", db.cursor(), db)
            await self.check_with("raw cursor", psycopg.RawCursor(db), db)
            await self.check_with("connection", db, db)
            with db.pipeline():
                await self.check_with("pipeline", db, db)
                cursor = db.cursor()

                def send(queue, message):
                    cursor.execute("SELECT pg_sleep(0.05)")
                    return jobs.send_tx(cursor, queue, message)

                await self.check("pipeline with a pending result", send, db.rollback, db.commit)

    async def test_async_psycopg(self):
        async with await psycopg.AsyncConnection.connect(URL) as db:
            await self.check_with("async cursor", db.cursor(), db)
            await self.check_with("async connection", db, db)
            async with db.pipeline():
                await self.check_with("async pipeline", db.cursor(), db)

    async def test_psycopg2(self):
        with closing(psycopg2.connect(URL)) as db:
            await self.check_with("psycopg2 cursor", db.cursor(), db)
            await self.check_with("psycopg2 connection", db, db)

    async def test_asyncpg(self):
        async def check(key, db):
            await db.execute("BEGIN")
            await self.check(key, lambda queue, message: jobs.send_tx(db, queue, message),
                             lambda: db.execute("ROLLBACK; BEGIN"), lambda: db.execute("COMMIT"))

        db = await asyncpg.connect(URL)
        self.addAsyncCleanup(db.close)
        await check("asyncpg", db)
        async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as db:
            await check("asyncpg from a pool", db)
            self.refuses(pool)

    async def test_sqlalchemy(self):
        for driver in "psycopg", "psycopg2":
            engine = sqlalchemy.create_engine(url_for(driver))
            with Session(engine) as session, engine.connect() as db:
                await self.check_with(f"session {driver}", session, session)
                await self.check_with(f"SQLAlchemy's connection {driver}", db, db)
            self.refuses(engine)
            engine.dispose()

    async def test_async_sqlalchemy(self):
        for driver in "psycopg", "asyncpg":
            engine = create_async_engine(url_for(driver))
            async with AsyncSession(engine) as session, engine.connect() as db:
                await self.check_with(f"async session {driver}", session, session)
                await self.check_with(f"SQLAlchemy's async connection {driver}", db, db)
                for name, part in ("session", lambda s: s), ("cursor", lambda s: s.connection().connection.cursor()):

                    def send(queue, message, part=part, session=session):
                        return session.run_sync(lambda s: jobs.send_tx(part(s), queue, message))

                    await self.check(f"run_sync {name} {driver}", send, session.rollback, session.commit)
            self.refuses(engine)
            await engine.dispose()

    def refuses(self, pool):
        for client in jobs, FakeClient():
            self.assertRaisesRegex(Invalid, "not the pool", client.send_tx, pool, "renamed", Message("urgent"))

    async def test_pools(self):
        self.refuses(psycopg_pool.ConnectionPool(URL, open=False))
        self.refuses(psycopg_pool.AsyncConnectionPool(URL, open=False))
        self.refuses(psycopg2.pool.SimpleConnectionPool(0, 1, URL))

    async def test_fake_can_be_awaited(self):
        fake = FakeClient()
        await fake.send_tx(AsyncSession(), "q", Message("mail"))
        self.assertEqual([m.job for m in fake.messages], ["mail"])

    def test_own_priority_stands(self):
        with psycopg.connect(URL) as db:
            jobs.send_tx(db, "renamed", Message("urgent", key="py-low", delay=3600, priority="low"))
            headers = {"guesthand-priority": "low"}
            jobs.send_tx(db, "renamed", Message("urgent", key="py-header", delay=3600, headers=headers))
            jobs.send_tx(db, "renamed", Message("plain", key="py-plain", delay=3600))
        self.assertEqual([stored(key)[0][1] for key in ("py-low", "py-header", "py-plain")], [False, False, None])

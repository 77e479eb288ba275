"""Sends by an INSERT into the tables of a postgres broker."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import closing
from importlib import import_module
from inspect import iscoroutinefunction
from typing import Any, Protocol

from ._errors import Invalid, NotFound
from ._values import Sent, Wire, stamp

# The queue is the one with this name in the tables, or else the only one with this name in a host's configuration.
# to_jsonb reads columns that an older schema lacks.
QUEUE = """{schema}.queues q WHERE q.queue = m.queue OR (to_jsonb(q) ->> 'name' = m.queue AND NOT EXISTS (
  SELECT FROM {schema}.queues o WHERE o.queue <> q.queue AND m.queue IN (o.queue, to_jsonb(o) ->> 'name')))"""
# All arguments are text, which every driver passes on unchanged. Both statements return one row or none.
INSERT = """INSERT INTO {schema}.messages (queue, job, id, key, headers, payload, run_at)
SELECT q.queue, m.job, m.id, nullif(m.key, ''), jsonb_strip_nulls(jsonb_build_object('Guesthand-Priority',
    coalesce(to_jsonb(q) -> 'priorities' -> m.job, to_jsonb(q) -> 'priorities' -> ''))) || m.headers::jsonb,
  decode(m.payload, 'base64'), clock_timestamp() + greatest(m.delay::float8, 0) * interval '1 second'
FROM (VALUES ({values})) m (job, id, key, headers, payload, delay, queue), """ + QUEUE + " RETURNING 1"
FIND_QUEUE = "SELECT 1 FROM (VALUES ({values})) m (queue), " + QUEUE

Values = tuple[str, ...]


class Cursor(Protocol):
    """A cursor of psycopg, psycopg2 or Django."""

    @property
    def rowcount(self) -> int: ...

    def execute(self, statement: Any, arguments: Any, /) -> object: ...


class AsyncTransaction(Protocol):
    """A connection of asyncpg, or an asynchronous connection, cursor or session of psycopg or SQLAlchemy."""

    @property
    def execute(self) -> Callable[..., Awaitable[Any]]: ...


def class_names(value: object) -> set[str]:
    return {kind.__name__ for kind in type(value).__mro__}


def is_from(value: object, package: str) -> bool:
    return any(kind.__module__.partition(".")[0] == package for kind in type(value).__mro__)


def refuse_pool(transaction: object) -> None:
    if any(name.endswith(("Pool", "Engine")) for name in class_names(transaction)):
        raise Invalid(f"send_tx needs the connection of your transaction, not the pool {type(transaction).__name__}, "
                      "which would send the message even if you roll back")


def is_async(transaction: object) -> bool:
    return is_from(transaction, "asyncpg") or iscoroutinefunction(getattr(transaction, "execute", None))


def is_session(transaction: object) -> bool:
    """Reports whether it is a session or connection of SQLAlchemy itself, and not one of a driver."""
    return is_from(transaction, "sqlalchemy") and hasattr(transaction, "scalar")


def takes_numbers(cursor: object) -> bool:
    return any("RawCursor" in name or "asyncpg" in name for name in class_names(cursor))


class Insert:
    """The statements that send one message."""

    def __init__(self, schema: str, queue: str, wire: Wire, delay: float) -> None:
        self.schema = '"' + schema.replace('"', '""') + '"'
        _, ticket = stamp(wire)
        self.sent = Sent(queue, wire["id"], job=wire["job"], ticket=ticket)
        # Only in this spelling does a priority count, and take the place of the job's.
        headers = {"Guesthand-Priority" if name.lower() == "guesthand-priority" else name: values
                   for name, values in wire.get("headers", {}).items()}
        if "priority" in wire:
            headers["Guesthand-Priority"] = [wire["priority"]]
        self.values = (wire["job"], self.sent.id, wire.get("key", ""), json.dumps(headers), wire["payload_base64"],
                       str(delay), queue)

    def send(self, transaction: Any) -> Sent | Awaitable[Sent]:
        refuse_pool(transaction)
        if is_async(transaction):
            return self._send_async(transaction)
        if self._count(transaction, INSERT, self.values):
            return self.sent
        return self._not_sent(self._count(transaction, FIND_QUEUE, (self.sent.queue,)))

    async def _send_async(self, transaction: Any) -> Sent:
        if await self._count_async(transaction, INSERT, self.values):
            return self.sent
        return self._not_sent(await self._count_async(transaction, FIND_QUEUE, (self.sent.queue,)))

    def _not_sent(self, queues: int) -> Sent:
        if queues == 0:
            raise NotFound(f"schema {self.schema} has no queue {self.sent.queue!r}, or several with that name in their "
                           "configuration; a host creates the queue at its start")
        return Sent(self.sent.queue, "", duplicate=True)

    def _count(self, transaction: Any, template: str, values: Values) -> int:
        """Runs a statement, and returns its number of rows."""
        if is_session(transaction):
            return len(transaction.execute(*self._for_session(template, values)).all())
        connection: Any = getattr(transaction, "connection", None)
        if is_from(connection, "psycopg") and connection.pgconn.pipeline_status:
            transaction = connection  # the caller's cursor may still get the results of earlier statements
        if hasattr(transaction, "rowcount"):
            return self._count_with(transaction, template, values)
        if not callable(getattr(transaction, "cursor", None)):
            raise Invalid(f"send_tx needs a cursor, a connection or a session, not {type(transaction).__name__}")
        with closing(transaction.cursor()) as cursor:
            return self._count_with(cursor, template, values)

    def _count_with(self, cursor: Any, template: str, values: Values) -> int:
        cursor.execute(self._text(template, values, "${}" if takes_numbers(cursor) else "%s"), values)
        rows: int = cursor.rowcount
        return len(cursor.fetchall()) if rows == -1 else rows  # in a pipeline, the answer has not come yet

    async def _count_async(self, transaction: Any, template: str, values: Values) -> int:
        if is_session(transaction):
            return len((await transaction.execute(*self._for_session(template, values))).all())
        if is_from(transaction, "asyncpg"):
            return len(await transaction.fetch(self._text(template, values, "${}"), *values))
        if not is_from(transaction, "psycopg"):
            kind = type(transaction).__name__
            raise Invalid(f"with asyncio, send_tx needs asyncpg, psycopg or SQLAlchemy, not {kind}")
        async with transaction.connection.cursor() as cursor:  # a connection is its own connection
            await cursor.execute(self._text(template, values, "${}" if takes_numbers(cursor) else "%s"), values)
            return len(await cursor.fetchall())

    def _for_session(self, template: str, values: Values) -> tuple[Any, dict[str, str]]:
        statement = import_module("sqlalchemy").text(self._text(template, values, ":v{}"))
        return statement, {f"v{i}": value for i, value in enumerate(values, 1)}

    def _text(self, template: str, values: Values, placeholder: str) -> str:
        schema = self.schema.replace("%", "%%") if placeholder == "%s" else self.schema
        placeholders = (f"CAST({placeholder.format(i + 1)} AS text)" for i in range(len(values)))
        return template.format(schema=schema, values=", ".join(placeholders))

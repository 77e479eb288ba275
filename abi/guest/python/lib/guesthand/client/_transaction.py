"""Sends by an INSERT into the tables of a postgres broker."""

from __future__ import annotations

import json
from inspect import iscoroutinefunction
from typing import Any, Protocol

from ._errors import Invalid, NotFound
from ._values import Sent, Wire, new_id

# All arguments are text, which every driver passes on unchanged.
INSERT = """INSERT INTO {0}.messages (queue, job, id, key, headers, payload, run_at)
SELECT queue, %s::text, %s::text, nullif(%s::text, ''), %s::text::jsonb, decode(%s::text, 'base64'),
  clock_timestamp() + greatest(%s::text::float8, 0) * interval '1 second' FROM {0}.queues WHERE queue = %s::text
"""
FIND_QUEUE = "SELECT 1 FROM {0}.queues WHERE queue = %s::text"


class Cursor(Protocol):
    """A cursor of psycopg, psycopg2 or Django."""

    @property
    def rowcount(self) -> int: ...

    def execute(self, statement: Any, arguments: Any, /) -> object: ...


def insert(cursor: Cursor, schema: str, queue: str, wire: Wire, delay: float) -> Sent:
    if not hasattr(cursor, "rowcount") or iscoroutinefunction(cursor.execute):
        raise Invalid(f"send_tx needs a synchronous cursor, such as connection.cursor(), not {type(cursor).__name__}")
    schema = '"' + schema.replace('"', '""').replace("%", "%%") + '"'
    headers = wire.get("headers", {})
    if "priority" in wire:
        headers["Guesthand-Priority"] = [wire["priority"]]
    sent = Sent(queue, wire.get("id") or new_id())
    values = wire["job"], sent.id, wire.get("key", ""), json.dumps(headers), wire["payload_base64"], str(delay), queue
    cursor.execute(INSERT.format(schema), values)
    if cursor.rowcount != 0:
        return sent
    cursor.execute(FIND_QUEUE.format(schema), (queue,))
    if cursor.rowcount == 0:
        raise NotFound(f"schema {schema} has no queue {queue!r}; a host creates it at its start")
    return Sent(queue, "", duplicate=True)

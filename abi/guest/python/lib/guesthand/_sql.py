"""Runs the statements of sql(), on a connection of its own."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from . import Rows, SQLError, _host, _values, _wire

_connection = _wire.Connection("")
_ROW, _COLUMNS, _COMPLETE, _ERROR, _PARAMETERS, _COPY_IN, _COPY_OUT = b"DTCEtGH"
_FIRST_OWN_TYPE = 16384  # PostgreSQL's types have lower numbers
_NO_COPY = "sql() cannot copy from STDIN or to STDOUT; use psycopg or pg8000"


def run(text: str, arguments: Sequence[Any]) -> Rows:
    if "\0" in text:
        raise ValueError("the statement contains the character NUL")
    if len(arguments) > _wire.MOST_PARAMETERS:
        raise ValueError(f"a statement can have {_wire.MOST_PARAMETERS} arguments, not {len(arguments)}; pass lists")
    if hasattr(_host, "sql"):  # a unit test
        _write(arguments, ())
        rows: Rows = _host.sql(text, arguments)
        return rows
    prepare = _wire.parse(b"", text.encode())
    types: Sequence[int] = ()
    for argument in arguments:
        if isinstance(argument, (list, tuple)):  # an array or JSON: only the server knows
            types = _exchange(prepare + _wire.message(b"D", b"S\0"))[1]
            types = [_base(oid) if isinstance(value, (list, tuple)) else oid
                     for oid, value in zip(types, arguments, strict=False)]  # the server reports a wrong number
            break
    return _exchange(prepare + _wire.execute(b"", _write(arguments, types)))[0]


def _base(oid: int) -> int:
    """Returns the type below a domain. A domain over JSON would take an empty array, {}, for an object."""
    while oid >= _FIRST_OWN_TYPE:
        rows = run("SELECT typbasetype FROM pg_catalog.pg_type WHERE oid = $1 AND typtype = 'd'", [oid])
        if not rows:
            break
        oid = rows[0]["typbasetype"]
    return oid


def _write(arguments: Sequence[Any], types: Sequence[int]) -> list[bytes | None]:
    values: list[bytes | None] = []
    for i, value in enumerate(arguments):
        try:
            values.append(None if value is None else _values.write(value, types[i] if i < len(types) else 0).encode())
        except (TypeError, ValueError) as e:
            raise (TypeError if isinstance(e, TypeError) else ValueError)(f"argument ${i + 1}: {e}") from None
    return values


def _exchange(messages: bytes) -> tuple[Rows, Sequence[int]]:
    """Returns the rows in the answer to the messages, and the types of the parameters if it describes them."""
    answer = _connection.exchange(messages + _wire.SYNC)
    rows = Rows()
    readers: list[_values.Reader] = []
    types: Sequence[int] = ()
    end = 0
    while end < len(answer):
        kind, at = answer[end], end + 5
        end += 1 + _wire.int32_at(answer, end + 1)[0]
        if kind == _ROW:
            values = _wire.row(answer, at)
            rows.append({name: None if (value := values[i]) is None else readers[i](value)
                         for i, name in enumerate(rows.columns)})
        elif kind == _COLUMNS:
            columns = _wire.columns(answer, at, end)
            rows.columns = tuple([column[0].decode() for column in columns])
            readers = [_values.readers.get(column[3], bytes.decode) for column in columns]
        elif kind == _COMPLETE:
            rows.affected = _wire.affected(answer[at:end - 1]) or 0
        elif kind == _PARAMETERS:
            types = _wire.parameter_types(answer, at, end)
        elif kind == _ERROR:
            raise _error(_wire.fields(answer, at, end))
        elif kind in (_COPY_IN, _COPY_OUT):
            if kind == _COPY_IN:
                _connection.exchange(_wire.message(b"f", _NO_COPY.encode() + b"\0") + _wire.SYNC)
            raise ValueError(_NO_COPY)
    if len(set(rows.columns)) < len(rows.columns):
        twice = next(name for name in rows.columns if rows.columns.count(name) > 1)
        raise ValueError(f"the result has several columns named {twice}; rename them with AS")
    return rows, types


def _error(fields: dict[int, bytes]) -> SQLError:
    sqlstate, message, detail, constraint = (fields.get(letter, b"").decode("utf-8", "replace") for letter in b"CMDn")
    return SQLError(message, sqlstate, detail, constraint)

"""Converts between Python's values and PostgreSQL's text, for sql()."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

Reader = Callable[[bytes], Any]

JSON_TYPES = 114, 3802
JSON_ARRAY_TYPES = 199, 3807

_utc = timezone(timedelta())
_to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode
_from_json = json.JSONDecoder().decode
_array_part = re.compile(rb'[{}]|"((?:[^"\\]|\\.)*)"|[^{},]+', re.DOTALL)
_escaped = re.compile(rb"\\(.)", re.DOTALL)
_octal = re.compile(rb"\\(\\|[0-7]{3})")


def write(value: Any, oid: int = 0) -> str:
    """Returns the text for a value other than None. oid is the type that the statement wants, where that matters."""
    if isinstance(value, str):
        if "\0" in value:
            raise ValueError("PostgreSQL's text cannot contain the character NUL; use bytes and bytea")
        return str.__str__(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return int.__repr__(value)
    if isinstance(value, float):
        return float.__repr__(value)
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        return "\\x" + value.hex()
    if isinstance(value, datetime):  # a column without a time zone would drop another offset than UTC's
        return (value if value.utcoffset() is None else value.astimezone(_utc)).isoformat(" ")
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, timedelta):
        return f"{value.days:+} days {value.seconds:+} seconds {value.microseconds:+} microseconds"
    if isinstance(value, dict) or isinstance(value, (list, tuple)) and oid in JSON_TYPES:
        return _to_json(value)
    if isinstance(value, (list, tuple)):
        return "{" + ",".join(_element(item, oid) for item in value) + "}"
    raise TypeError(f"a value of type {type(value).__name__} cannot be sent; convert it to text")


def _element(value: Any, oid: int) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, (list, tuple)) and oid not in JSON_ARRAY_TYPES:
        return write(value)
    return '"' + write(value, JSON_TYPES[0]).replace("\\", "\\\\").replace('"', '\\"') + '"'


def bytea(text: bytes) -> bytes:
    """Reads both forms that the setting bytea_output can choose."""
    if text.startswith(b"\\x"):
        return bytes.fromhex(text[2:].decode())
    return _octal.sub(lambda m: b"\\" if m[1] == b"\\" else bytes([int(m[1], 8)]), text)


def _moment(parse: Callable[[str], Any]) -> Reader:
    def read(data: bytes) -> Any:
        try:
            return parse(data.decode())
        except ValueError:  # Python has no value for infinity, or for a year before 1 or after 9999
            return data.decode()

    return read


def _array(element: Reader) -> Reader:
    def read(text: bytes) -> Any:
        open_lists: list[list[Any]] = [[]]
        for part in _array_part.finditer(text, text.index(b"{")):  # bounds like [0:1]= can come first
            if part[0] == b"{":
                open_lists.append([])
            elif part[0] == b"}":
                closed = open_lists.pop()
                open_lists[-1].append(closed)
            elif part[1] is not None:
                open_lists[-1].append(element(_escaped.sub(lambda m: m[1], part[1])))
            else:
                open_lists[-1].append(None if part[0] == b"NULL" else element(part[0]))
        return open_lists[0][0]

    return read


def _readers() -> dict[int, Reader]:
    # Each reader has the numbers of its types, and of the arrays of these.
    table: list[tuple[Reader, tuple[int, ...], tuple[int, ...]]] = [
        (b"t".__eq__, (16,), (1000,)),
        (int, (20, 21, 23, 26), (1016, 1005, 1007, 1028)),
        (float, (700, 701), (1021, 1022)),
        (lambda text: Decimal(text.decode()), (1700,), (1231,)),
        (bytea, (17,), (1001,)),
        (lambda text: _from_json(text.decode()), JSON_TYPES, JSON_ARRAY_TYPES),
        (lambda text: UUID(text.decode()), (2950,), (2951,)),
        (_moment(date.fromisoformat), (1082,), (1182,)),
        (_moment(datetime.fromisoformat), (1114, 1184), (1115, 1185)),
        # "char", name, text, char, varchar, cidr, inet, time, interval and timetz
        (bytes.decode, (), (1002, 1003, 1009, 1014, 1015, 651, 1041, 1183, 1187, 1270)),
    ]
    found: dict[int, Reader] = {}
    for reader, types, arrays in table:
        found |= dict.fromkeys(types, reader) | dict.fromkeys(arrays, _array(reader))
    return found


readers = _readers()  # by the number of the type; all other types are text

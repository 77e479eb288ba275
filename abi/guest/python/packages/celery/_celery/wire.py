"""The body of a task's message, in the JSON that Celery's producers write."""

import json
import sys
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from guesthand import Permanent, attribute

from . import NotSupported

READERS: dict[str, Callable[[Any], Any]] = {
    "datetime": datetime.fromisoformat,
    "date": lambda text: date.fromisoformat(text[:10]),
    "time": time.fromisoformat,
    "decimal": Decimal,
    "uuid": lambda fields: UUID(fields["hex"]),
    "bytes": str.encode,
    "base64": a2b_base64,
}


def tagged(value: Any) -> Any:
    """Returns a value that JSON lacks, with the name of its type."""
    def tag(kind: str, plain: Any) -> dict[str, Any]:
        return {"__type__": kind, "__value__": plain}

    if hasattr(value, "__json__"):
        return value.__json__()
    for kind in datetime, date, time:
        if isinstance(value, kind):
            return tag(kind.__name__, value.isoformat())
    if isinstance(value, Decimal):
        return tag("decimal", str(value))
    if isinstance(value, UUID):
        return tag("uuid", {"hex": value.hex})
    if isinstance(value, bytes):
        return tag("base64", b2a_base64(value, newline=False).decode())
    if type(value).__name__ == "__proxy__":  # a lazy text of Django
        return str(value)
    if kombu := sys.modules.get("kombu.utils.json"):  # the application may have registered the type
        return kombu.JSONEncoder().default(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def untagged(value: dict[str, Any]) -> Any:
    if len(value) != 2 or "__type__" not in value or "__value__" not in value:
        return value
    if value["__type__"] not in READERS:
        if kombu := sys.modules.get("kombu.utils.json"):
            return kombu.object_hook(value)
        raise NotSupported(f"an argument of the type {value['__type__']}", "send plain JSON")
    return READERS[value["__type__"]](value["__value__"])


encode = json.JSONEncoder(separators=(",", ":"), default=tagged).encode
decoder = json.JSONDecoder(object_hook=untagged)


def decode(payload: bytes) -> Any:
    try:
        return decoder.decode(payload.decode("utf-8").removeprefix("\ufeff"))
    except (ValueError, TypeError, KeyError, ArithmeticError) as e:
        raise Permanent(f"decode the task's arguments: {e}") from None


scan = json.JSONDecoder().scan_once  # type: ignore[attr-defined]
PLAIN_END = ', {"callbacks": null, "errbacks": null, "chain": null, "chord": null}]'


def parts(payload: bytes) -> tuple[list[Any], dict[str, Any], dict[str, Any] | None]:
    """Returns args, kwargs and what follows the task: its chain, chord, callbacks and errbacks.

    For `guesthand send` and schedules, the payload may also be empty, or an object of keyword arguments."""
    try:
        text = payload.decode()
        start = text.removesuffix(PLAIN_END)
        if start != text and '"__type__"' not in start:  # most tasks; this way costs half as much
            (args, kwargs), end = scan(start + "]", 0)
            if end > len(start) and type(args) is list and type(kwargs) is dict:
                return args, kwargs, None
    except (ValueError, TypeError, StopIteration):
        pass  # the general way explains it
    if not payload:
        return [], {}, None
    if payload[0] == 0x80:
        raise NotSupported("pickle", 'set task_serializer = "json" in the producer')
    body = decode(payload)
    if type(body) is dict:
        return [], body, None
    if type(body) is not list or len(body) not in (2, 3) or type(body[0]) is not list or type(body[1]) is not dict:
        raise Permanent("the payload is not a task's [args, kwargs, embed], nor an object of keyword arguments")
    if len(body) == 3 and type(body[2]) is dict and any(body[2].values()):
        return body[0], body[1], body[2]
    return body[0], body[1], None


def header(name: str) -> str | None:
    return attribute("header." + name) or None


# Headers are lines of text. This one has the values that are not, as a JSON object. A queue with format = "celery"
# converts it from and to the broker's own types.
VALUES = "Celery-Values"
PRIORITY = "Celery-Priority"  # such a queue makes it the priority on the broker
CHORD = "Celery-Chord"  # on the member of a cohort: the id of the group that the cohort stands for


def header_lines(headers: dict[str, Any]) -> dict[str, str]:
    lines, values = {}, {}
    for name, value in headers.items():
        text = str(value)
        steers = name.lower() in ("key", "delay")  # the host would take these for orders
        if value is not None and not steers and ":" not in name and text.isprintable() and text == text.strip():
            lines[name] = text
        if (name not in lines or not isinstance(value, str)) and not name.lower().startswith("guesthand-"):
            values[name] = value
    if values:
        lines[VALUES] = encode(values)
    return lines


def header_values() -> dict[str, Any]:
    values = decode((header(VALUES) or "{}").encode())
    if type(values) is not dict:
        raise Permanent(f"the header {VALUES} is not a JSON object")
    return values


def seconds_until(when: Any) -> float:
    """`when` is seconds, a timedelta, a datetime or its text. A time without a zone is UTC."""
    if isinstance(when, str):
        when = datetime.fromisoformat(when)
    if isinstance(when, datetime):
        when = when.replace(tzinfo=when.tzinfo or UTC) - datetime.now(UTC)
    return when.total_seconds() if isinstance(when, timedelta) else float(when)

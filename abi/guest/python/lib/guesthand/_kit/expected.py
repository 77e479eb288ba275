"""Reads expected.json as `guesthand test` does. A value stays the text that the file has, because a handler gets a
response's JSON as it was written."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

from ..testing import outcomes

FILE = "expected.json"
ERRORS = {"not granted": -2, "too large": -3, "not available": -4, "malformed": -5, "timed out": -6}
BROKER_ERRORS = {"message too large for the broker": -3, "invalid message": -5}
ERRORS_OF = {
    "http": ERRORS,
    "signal": ERRORS,
    "kv": {"not found": -1, "exists already": -1, "over the quota": -3, "not supported by this broker": -2,
           **BROKER_ERRORS, **ERRORS},
    "send": {"not supported by this broker": -5, **BROKER_ERRORS, **ERRORS},
}
UNITS = {"ns": 1e-6, "us": 1e-3, "µs": 1e-3, "ms": 1, "s": 1e3, "m": 6e4, "h": 36e5}
SEPARATORS = re.compile(r"[\s,:]*")


def parts(text: str, opening: str) -> list[str]:
    """Returns the texts of the values in a valid list, or of the keys and values in an object."""
    if text[0] != opening:
        raise ValueError(f"{text:.40} is not {'a list' if opening == '[' else 'an object'}")
    found, at = [], 1
    while (gap := SEPARATORS.match(text, at)) and gap.end() < len(text) - 1:
        at = json.JSONDecoder().raw_decode(text, gap.end())[1]
        found.append(text[gap.end():at])
    return found


def pairs(text: str, fold: bool = False) -> dict[str, str]:
    found: dict[str, str] = {}
    texts = iter(parts(text, "{"))
    for key in map(json.loads, texts):
        key = key.lower() if fold else key
        if key in found:
            raise ValueError(f'"{key}" comes twice, and only one would be checked')
        found[key] = next(texts)
    return found


def fields(text: str, types: Mapping[str, type]) -> dict[str, Any]:
    """Returns an object's fields. Those of the type Content keep their text."""
    found: dict[str, Any] = {}
    for key, value in pairs(text, fold=True).items():
        if key not in types:
            raise ValueError(f'the test kit cannot use the field "{key}"; it knows {", ".join(types)}')
        if types[key] is Content:
            found[key] = Content(value)
        elif value != "null":
            found[key] = json.loads(value)
            if type(found[key]) is not types[key]:
                raise ValueError(f"{key} must be of type {types[key].__name__}, and is {value:.40}")
    if not all(isinstance(value, str) for value in found.get("headers", {}).values()):
        raise ValueError("the values of headers must be texts")
    return found


def exact(text: str | bytes) -> Any:
    """Parses JSON so that 14.0 equals 14, but 1 does not equal true."""
    return json.loads(text, parse_int=lambda n: (Decimal(n),), parse_float=lambda n: (Decimal(n),))


class Content:
    """A JSON string stands for that very text, and any other value for an equal document."""

    def __init__(self, written: str) -> None:
        self.written = written
        self.is_json = not written.startswith('"')
        self.text: str = written if self.is_json else json.loads(written)

    def matches(self, data: bytes) -> bool:
        try:
            return bool(exact(data) == exact(self.text)) if self.is_json else data == self.text.encode()
        except ValueError:
            return False


def milliseconds(duration: str) -> int:
    part = r"(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h)"
    if not re.fullmatch(f"0|({part})+", duration):
        raise ValueError(f'the delay "{duration}" is not a duration such as 90s or 2h')
    return round(sum(float(number) * UNITS[unit] for number, unit in re.findall(part, duration)))


class Call:
    """A call that a sample must make, with its answer, or a message that it must send."""

    def __init__(self, capability: str, text: str) -> None:
        types = {**dict.fromkeys(("name", "method", "target", "url", "body_base64", "error"), str),
                 "sent": Content, "body": Content, "status": int, "headers": dict}
        if capability == "send":
            types |= dict.fromkeys(("queue", "job", "key", "delay"), str)
        self.given = given = fields(text, types)
        for one, other in ("name", "method"), ("target", "url"), ("body", "body_base64"), ("job", "name"):
            if given.get(one) and given.get(other):
                raise ValueError(f"{one} and {other} mean the same; write one of them")
        self.name: str = given.get("name") or given.get("method", "")
        self.target: str = given.get("target") or given.get("url", "")
        self.status: int = given.get("status") or 200
        self.headers: dict[str, str] = given.get("headers", {})
        self.body = given["body"].text.encode() if "body" in given else b64decode(given.get("body_base64", ""))
        self.error = ERRORS_OF[capability].get(given.get("error", ""), 0)
        self.delay = milliseconds(given["delay"]) if given.get("delay") else None
        self.is_message = capability == "send" and self.name != "cohort_members"
        if given.get("error") and not self.error:
            raise ValueError(f'the error "{given["error"]}" is not one of {", ".join(ERRORS_OF[capability])}')
        if not 200 <= self.status <= 599:
            raise ValueError(f"the status {self.status} is not between 200 and 599")
        if self.is_message and given.keys() & {"status", "body", "body_base64"}:
            raise ValueError("a follow-up message gets no status and no body; write its payload as sent")

    def has_body(self, body: bytes) -> bool:
        return "sent" not in self.given or bool(self.given["sent"].matches(body))


def read(folder: Path) -> dict[str, str]:
    """Returns the entries by the names of their samples."""
    try:
        data = (folder / FILE).read_bytes()
        text = data.decode(json.detect_encoding(data))
        json.loads(text)
        return pairs(text.strip())
    except FileNotFoundError:
        return {}
    except ValueError as e:
        raise ValueError(f"{folder / FILE}: {e}") from None


def entry_of(sample: Path) -> dict[str, Any]:
    """Returns a sample's entry, with a list of Calls under each capability."""
    text = read(sample.parent).get(sample.name, "null")
    try:
        entry = fields("{}" if text == "null" else text, {
            **dict.fromkeys(("outcome", "error", "subject", "id", "queue", "job"), str),
            **dict.fromkeys(("result", "members", *ERRORS_OF), Content), "headers": dict, "keep": list})
        if entry.get("outcome", "") not in ("", *outcomes.values()):
            raise ValueError(f'the outcome "{entry["outcome"]}" is not one of {", ".join(outcomes.values())}')
        for capability in entry.keys() & ERRORS_OF:
            entry[capability] = [Call(capability, call) for call in parts(entry[capability].written, "[")]
        if "members" in entry:
            entry["members"] = [{key: Content(value).text if key == "result" else json.loads(value)
                                 for key, value in pairs(member, fold=True).items()}
                                for member in parts(entry["members"].written, "[")]
        return entry
    except ValueError as e:
        raise ValueError(f"{sample.parent / FILE}: {sample.name}: {e}") from None

"""Prepares a client of the generator Stainless. It imports each resource, and studies each type, at the first use.

All of it happens on clients that are made here. The handler's own clients are not touched."""

import inspect
import json
import sys
from collections.abc import Mapping
from functools import cached_property, partial, reduce
from typing import Any

import _authored
import _result_types
from _rehearsal import URL, answered, guess, rehearse

MESSAGES = [{"role": "user", "content": "a"}]
# Each request draws a key for itself.
NEEDED = """ annotated_types anyio distro docstring_parser httpx httpx2 idna jiter pydantic pydantic_core sniffio
typing_inspection urandom"""


def prepare_client(package: str, name: str, calls: Mapping[str, tuple[Any, Any]]) -> None:
    """`calls` has the arguments and the answer of the usual methods."""
    kind = getattr(sys.modules[package], name)
    options = {"api_key": "rehearsal", "base_url": URL, "max_retries": 0}
    if "open_telemetry" in inspect.signature(kind).parameters:  # a tracer would report a call that never was
        options["open_telemetry"] = False

    def find(path: str) -> Any:
        return reduce(getattr, path.split("."), kind(**options))

    def load(path: str) -> None:
        _result_types.complete(find(path))

    def call(path: str) -> None:
        find(path)(model="a", **calls[path][0])

    resources = [key for key, value in vars(kind).items() if isinstance(value, cached_property)]
    for path in sorted({".".join(chain) for chain in _authored.chains(*resources) if len(chain) > 1}):
        if guess(answered(partial(load, path)), package + NEEDED) and path in calls:
            rehearse(answered(partial(call, path), json.dumps(calls[path][1]).encode()), package + NEEDED, rounds=3)

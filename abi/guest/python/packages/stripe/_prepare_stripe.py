"""Imports what stripe imports at the first use: the services that the handler names, and their results' classes."""

import platform
import re
import sys
from functools import partial, reduce
from importlib import import_module

import _authored
from _bytecode import imported
from _importer import Importer
from _rehearsal import guess

PACKAGES = "stripe anyio certifi charset_normalizer httpx httpx2 idna requests urllib3"


def prepare() -> None:
    stripe = sys.modules["stripe"]
    for name in "_api_requestor", "_object_classes", "_telemetry_id":
        guess(partial(import_module, "stripe." + name), PACKAGES)
    for chain in _authored.chains("stripe"):
        guess(partial(reduce, getattr, chain[1:3], stripe), PACKAGES)
    for chain in _authored.chains("v1", "v2"):
        guess(partial(load_service, chain), PACKAGES)
    platform.python_version()


def load_service(chain: list[str]) -> None:
    method = reduce(getattr, chain, sys.modules["stripe"].StripeClient("rehearsal"))
    results = re.findall(r"\w+", str(method.__annotations__["return"]))
    for name in imported(Importer().get_code(method.__module__), "stripe"):  # it imports them only for type checkers
        module, _, member = name.rpartition(".")
        if member in results:
            import_module(module)

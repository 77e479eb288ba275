"""Imports what stripe imports at the first use. A rehearsal would leave its id for telemetry in the image."""

import platform
import sys
from functools import partial, reduce
from importlib import import_module

import _authored
from _rehearsal import guess

PACKAGES = "stripe requests urllib3 idna certifi charset_normalizer"


def prepare() -> None:
    stripe = sys.modules["stripe"]
    for name in "_api_requestor", "_object_classes":
        guess(partial(import_module, "stripe." + name), PACKAGES)
    for chain in _authored.chains("stripe"):
        guess(partial(reduce, getattr, chain[1:3], stripe), PACKAGES)
    for chain in _authored.chains("v1", "v2"):
        guess(partial(load_service, chain), PACKAGES)
    platform.python_version()


def load_service(chain: list[str]) -> None:
    reduce(getattr, chain, sys.modules["stripe"].StripeClient("rehearsal"))

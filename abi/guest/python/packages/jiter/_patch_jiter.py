"""Keeps the image although the library draws seeds."""

from types import ModuleType

from _packages import Execute
from _seeds import seeding, shared


def jiter(module: ModuleType, execute: Execute) -> None:
    seeding("jiter.jiter")(module, execute)
    if hasattr(module, "jiter"):  # it draws more of them at its first use
        shared(module.from_json, b'{"a": "text"}', catch_duplicate_keys=True)


adapters = {"jiter": jiter}

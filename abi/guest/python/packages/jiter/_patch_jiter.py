"""Puts _jiter in the place of jiter."""

from types import ModuleType

from _packages import Execute


def jiter(module: ModuleType, execute: Execute) -> None:
    from _jiter import from_json
    vars(module)["from_json"] = from_json


adapters = {"jiter": jiter}

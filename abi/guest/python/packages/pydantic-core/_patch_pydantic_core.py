"""Keeps the image although the library draws seeds."""

from types import ModuleType

from _packages import Execute
from _seeds import seeding, shared


def pydantic_core(module: ModuleType, execute: Execute) -> None:
    seeding("pydantic_core._pydantic_core")(module, execute)
    if hasattr(module, "_pydantic_core"):  # it draws more of them at its first use
        shared(lambda: module.SchemaValidator({"type": "str", "pattern": "(?P<a>a)+"}).validate_json('"aa"'))


adapters = {"pydantic_core": pydantic_core}

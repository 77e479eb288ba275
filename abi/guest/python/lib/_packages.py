"""Applies what the folders in ../packages have for the installed package NAME:

- _patch_NAME.py has a dict `adapters`. Each of its functions takes the place of running one module.
- _prepare_NAME.py has a function `prepare`. It puts into the memory image what each message would do again."""

import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import _authored
import _environ
import _guesthand as host
import _rehearsal
import guesthand
from _importer import Importer

Execute = Callable[[ModuleType], None]

adapters: dict[str, Callable[[ModuleType, Execute], None]] = {}


def exists(module: str) -> bool:
    return "." not in module and isinstance(host.attribute("section.py." + module), bytes)


class Adapter(Importer):  # type: ignore[misc]
    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if exists("_patch_" + name):
            adapters.update(__import__("_patch_" + name).adapters)
        return super().find_spec(name) if name in adapters else None

    def exec_module(self, module: ModuleType) -> None:
        adapters[module.__name__](module, super().exec_module)


def attempt(name: str, step: Callable[[], object]) -> None:
    try:
        step()
    except MemoryError:  # build then names a higher limit
        raise
    except Exception as e:  # only speed is lost, and a real fault shows again in the handler
        host.log(4, f"could not prepare {name}, so messages take longer: {e!r}")


def prepare(name: str, module: str) -> None:
    attempt(name, lambda: __import__(module).prepare())


def repeat() -> None:
    while _rehearsal.repeats:
        _rehearsal.repeats.pop(0)()


def preload() -> None:
    """Runs after the script's top level. What a message imports or learns is lost with its instance."""
    if host.attribute("start.instances") == b"worker":  # it has no image, and its start reaches real servers
        return
    attempt("the packages", _authored.functions)  # first, so that the code that it reads does not use up the budget
    _rehearsal.last_block = sys.getallocatedblocks() + _rehearsal.budget()
    for package in _environ.names("start.prepare"):
        __import__("_named_packages").prepare(package.decode())
    seen: set[str] = set()
    while names := sorted(sys.modules.keys() - seen):  # to prepare one package may import another
        seen.update(names)
        for name in names:
            if exists("_prepare_" + name) and _rehearsal.has_memory():
                prepare(name, "_prepare_" + name)
    prepare("Python's library", "_first_use")
    attempt("the packages", lambda: _rehearsal.quietly(repeat))
    _authored.functions.cache_clear()
    if any(map(may_call_sql, list(sys.modules.items()))):
        __import__("guesthand._sql")


def may_call_sql(item: tuple[str, ModuleType]) -> bool:
    name, module = item
    if name.partition(".")[0] in ("guesthand", __name__, "_main") or type(module) is not ModuleType:
        return False
    if not any(value is guesthand or value is guesthand.sql for value in vars(module).values()):
        return False
    code = host.attribute("section.py." + name)
    return isinstance(code, bytes) and b"sql" in code


sys.meta_path.insert(0, Adapter())

"""Supplies the names that a standard module has on Linux but not in WASI, when they are used. _linux.py lists them.

A package that asks with hasattr or getattr does not see them, and so takes its way for other systems."""

import sys
from types import FrameType, MethodType, ModuleType
from typing import Any

from guesthand._unfinished import is_own

MODULES = {"asyncio", "errno", "locale", "os", "select", "selectors", "shutil", "signal", "socket", "socketserver",
           "time"}
IMPORT_FROM, LOAD_ATTR = 74, 82  # opcodes; the module dis would make each start slower


def find(owner: str, name: str, frame: FrameType, kind: str = "module") -> Any:
    """frame is the code that wants the name."""
    is_written_out = frame.f_code.co_code[frame.f_lasti] in (IMPORT_FROM, LOAD_ATTR)
    if not name.startswith("_") and (is_written_out or is_own(frame.f_code.co_filename)):
        import _linux
        found = _linux.find(owner, name, frame, is_written_out)
        if found is not None:
            return found
    raise AttributeError(f"{kind} {owner!r} has no attribute {name!r}", name=name)


def attribute(module: str, name: str) -> Any:
    return find(module, name, sys._getframe(1))


def install(name: str, module: ModuleType) -> None:
    vars(module).setdefault("__getattr__", MethodType(attribute, name))

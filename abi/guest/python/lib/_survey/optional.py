"""Finds the installed packages that the author's code would go on without, also where only a message imports them."""

import sys
from collections.abc import Iterator
from dis import Bytecode
from types import CodeType
from typing import Any

import _authored


def guarded_imports(code: CodeType) -> Iterator[str]:
    """Yields the absolute imports inside `try`, in code that expects them to fail."""
    if {"ImportError", "ModuleNotFoundError", "Exception"}.isdisjoint(code.co_names):
        return
    bytecode: Any = Bytecode(code)
    steps = list(bytecode)
    for level, step in zip(steps, steps[2:], strict=False):
        is_guarded = any(entry.start <= step.offset < entry.end for entry in bytecode.exception_entries)
        if step.opname == "IMPORT_NAME" and level.argval == 0 and is_guarded:
            yield step.argval


def fails(name: str) -> bool:
    try:
        __import__(name)
    except Exception as e:  # any other error is not for lack of machine code
        return "absent" in vars(e)
    return False


def lacking() -> list[tuple[str, str]]:
    """Returns each such package with its importer's file."""
    installed = getattr(sys.modules.get("_foreign"), "installed", ())
    late = [code for code, _ in _authored.functions()] if installed else []
    return sorted({(name.partition(".")[0], code.co_filename) for code in late for name in guarded_imports(code)
                   if name.partition(".")[0] in installed and fails(name)})

"""Reads compiled code. The module dis is many times slower."""

from collections.abc import Iterator
from opcode import opmap, opname
from types import CodeType
from typing import Any

NAME, ATTRIBUTE, CONSTANT, IMPORT, OTHER = range(5)


def instructions(code: CodeType) -> Iterator[tuple[int, str, int]]:
    """Yields the offset, the name and the argument of each."""
    data, high = code.co_code, 0
    for at in range(0, len(data), 2):
        if data[at]:  # else it is room for a cache
            name, argument = opname[data[at]], high | data[at + 1]
            high = argument << 8 if name == "EXTENDED_ARG" else 0
            if not high:
                yield at, name, argument


def loops(code: CodeType) -> list[range]:
    """Returns the offsets of each loop. A jump counts from its end, in pairs of bytes."""
    return [range(at + 4 - 2 * back, at) for at, name, back in instructions(code) if name == "JUMP_BACKWARD"]


def words(code: CodeType) -> Iterator[tuple[int, Any]]:
    """Yields the kind and the value of what the code loads, in its order."""
    for _, name, argument in instructions(code):
        if name == "LOAD_GLOBAL":
            yield NAME, code.co_names[argument >> 1]
        elif name == "LOAD_FAST" and argument < code.co_nlocals:
            yield NAME, code.co_varnames[argument]
        elif name == "LOAD_ATTR":
            yield ATTRIBUTE, code.co_names[argument >> 1]
        elif name == "LOAD_CONST":
            yield CONSTANT, code.co_consts[argument]
        elif name == "IMPORT_NAME":
            yield IMPORT, code.co_names[argument]
        elif name != "PUSH_NULL":
            yield OTHER, None


def imported(code: CodeType, package: str) -> Iterator[str]:
    """Yields the full names that the code imports. After `from a import b`, a.b may or may not be a module."""
    if opmap["IMPORT_NAME"] not in code.co_code[::2]:
        return
    loaded = list(words(code))
    for (_, level), (_, members), (kind, name) in zip(loaded, loaded[1:], loaded[2:], strict=False):
        if kind == IMPORT:
            base = package.rsplit(".", level - 1)[0] if level else ""
            module = ".".join(filter(None, (base, name)))
            yield module
            yield from (f"{module}.{member}" for member in members or ())


def with_inner(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if type(constant) is CodeType:
            yield from with_inner(constant)

"""Reads compiled code. The module dis is many times slower."""

from collections.abc import Iterator
from opcode import opname
from types import CodeType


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

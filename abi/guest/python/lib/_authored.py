"""Says what the author's functions mention. From that, preparations guess what messages will use."""

import gc
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any

from _bytecode import ATTRIBUTE, CONSTANT, NAME, with_inner, words
from guesthand._unfinished import is_own

Function = tuple[CodeType, dict[str, Any]]  # with its globals


def all_functions() -> list[FunctionType]:
    return [o for o in gc.get_objects() if type(o) is FunctionType]


@cache
def functions() -> list[Function]:
    own = {id(f.__code__): f for f in all_functions() if is_own(f.__code__.co_filename)}
    return [(code, f.__globals__) for f in own.values() for code in with_inner(f.__code__)]


def names() -> set[str]:
    return {name for code, _ in functions() for name in code.co_names}


def naming(*names: str) -> list[Function]:
    """Returns the functions that use a global or an attribute with one of these names."""
    wanted = set(names)
    return [function for function in functions() if not wanted.isdisjoint(function[0].co_names)]


def strings(among: list[Function]) -> list[str]:
    """Returns the strings among the constants and globals of functions, also in their lists."""
    found: dict[str, None] = {}
    for code, shared in among:
        for value in (*code.co_consts, *map(shared.get, code.co_names)):
            items = value[:32] if type(value) in (tuple, list) else [value]
            found.update((item, None) for item in items if type(item) is str)
    return list(found)


def text(kind: int, value: Any, shared: dict[str, Any]) -> Any:
    """Returns the string or bytes that a word stands for, or None."""
    if kind == NAME:
        value = shared.get(value)
    return value if kind in (NAME, CONSTANT) and type(value) in (str, bytes) else None


def first_arguments(*names: str) -> list[str]:
    """Returns the strings with which calls of these functions or methods begin."""
    found = [text(*argument, shared) for code, shared in naming(*names)
             for (kind, name), argument in pairwise(words(code)) if kind in (NAME, ATTRIBUTE) and name in names]
    return [value for value in dict.fromkeys(found) if type(value) is str]


def chains(*names: str) -> Iterator[list[str]]:
    """Yields each row of attributes from one of these names on, like chat.completions.create."""
    for code, _ in naming(*names):
        chain: list[str] = []
        for kind, value in words(code):
            if chain and kind != ATTRIBUTE:
                yield chain
                chain = []
            if chain or (kind in (NAME, ATTRIBUTE) and value in names):
                chain.append(value)

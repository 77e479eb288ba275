"""Says what the author's functions mention. From that, preparations guess what messages will use."""

import gc
import sys
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any

import _guesthand as host
from _bytecode import ATTRIBUTE, CONSTANT, NAME, imported, with_inner, words
from _importer import COMPILED, LIBRARY, PACKAGE, SOURCE, Importer
from guesthand._unfinished import is_own

Function = tuple[CodeType, dict[str, Any]]  # with its globals

MAX_LATE_BYTES = 1 << 20  # of the modules that are read without being imported


def all_functions() -> list[FunctionType]:
    return [o for o in gc.get_objects() if type(o) is FunctionType]


@cache
def functions() -> list[Function]:
    """Includes the code of the author's modules that only a message will import. That code is read, but not run."""
    own = {id(f.__code__): f for f in all_functions() if is_own(f.__code__.co_filename)}
    found = [(code, f.__globals__) for f in own.values() for code in with_inner(f.__code__)]
    seen = set()
    room = MAX_LATE_BYTES
    for function in found:  # the list grows meanwhile
        for name, section in late_modules(function):
            if name in seen or section[0] & (COMPILED | LIBRARY | SOURCE) or len(section) > room:
                continue
            seen.add(name)
            room -= len(section)
            top = Importer().get_code(name)
            if is_own(top.co_filename):
                shared = {"__package__": name if section[0] & PACKAGE else name.rpartition(".")[0]}
                found.extend((code, shared) for code in with_inner(top))
    return found


def late_modules(function: Function) -> Iterator[tuple[str, bytes]]:
    """Yields the name and the section of each module that the function imports, unless it is loaded already."""
    code, shared = function
    for name in imported(code, shared.get("__package__") or ""):
        section = None if name in sys.modules else host.attribute("section.py." + name)
        if isinstance(section, bytes):
            yield name, section


def late_imports(*prefixes: str) -> list[str]:
    """Returns the modules with one of these prefixes that messages would have to import."""
    return sorted({name for function in functions() for name, _ in late_modules(function) if name.startswith(prefixes)})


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

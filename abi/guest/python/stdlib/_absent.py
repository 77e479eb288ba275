"""Standard modules that a handler cannot have. Many packages import one and never call it, so a plain import succeeds,
and each call is an error. But an import inside `try` fails, because there the package has another way."""

import sys
from dis import Bytecode
from types import FrameType, ModuleType
from typing import Any, NoReturn

IMPORTERS = "importlib", "_frozen_importlib", "_importer", "_library", "_packages"


class Absent(type):
    """Anything in such a module. It is a class, so that it can be a base class or a part of an annotation."""

    why: str

    def __getattr__(cls, name: str) -> "Absent":
        return member(cls.__name__, name, cls.why)

    def __call__(cls, *args: object, **named: object) -> NoReturn:
        raise NotImplementedError(f"{cls.__name__} is not available: {cls.why}")

    __bool__ = __index__ = __iter__ = __mul__ = __and__ = __rand__ = __invert__ = __call__


def member(parent: str, name: str, why: str) -> Absent:
    if name.startswith("__"):
        raise AttributeError(name)
    return Absent(f"{parent}.{name}", (Exception,), {"why": why})  # it may stand after `except`


def package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def expected(frame: FrameType | None) -> bool:
    """Reports whether the package that imports is inside a `try` or `with` of its own."""
    importer = None
    while frame:
        if package(frame) not in IMPORTERS and not package(frame).startswith("_patch_"):
            importer = importer or package(frame)
            if package(frame) != importer:
                break
            code: Any = Bytecode(frame.f_code)
            if any(entry.start <= frame.f_lasti < entry.end for entry in code.exception_entries):
                return True
        frame = frame.f_back
    return False


def load(name: str, why: str) -> ModuleType:
    if expected(sys._getframe(1)):
        raise ModuleNotFoundError(f"{name} is not available: {why}", name=name)
    module = ModuleType(name)
    vars(module)["__getattr__"] = lambda attribute: member(name, attribute, why)
    return module

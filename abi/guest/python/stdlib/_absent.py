"""Standard modules that a handler cannot have. Many packages import one and never call it, so a plain import succeeds,
and each call is an error. But an import inside `try` fails, because there the package has another way."""

import sys
from dis import Bytecode
from types import FrameType, ModuleType
from typing import Any, NoReturn

import _refusals
from _refusals import is_machinery, package


class Absent(type):
    """Anything in such a module. It is a class, so that it can be a base class or a part of an annotation."""

    why: str

    def __getattr__(cls, name: str) -> "Absent":
        return member(cls.__name__, name, cls.why)

    def __call__(cls, *args: object, **named: object) -> NoReturn:
        error = NotImplementedError(f"{cls.__name__} is not available: {cls.why}")
        vars(error)["absent"] = cls.why
        is_system = cls.__name__.partition(".")[0] in sys.stdlib_module_names
        raise _refusals.watched(error) if is_system else _refusals.counted(error)

    def __ror__(cls, other: Any) -> Any:
        """Among numbers it stands for a flag, and else for a type in an annotation."""
        return cls() if isinstance(other, int) else type.__ror__(cls, other)

    def __getitem__(cls, parameters: object) -> "Absent":
        return cls

    # It may stand for a value, which must not end up in a result.
    __bool__ = __index__ = __float__ = __str__ = __format__ = __iter__ = __lt__ = __le__ = __gt__ = __ge__ = __call__
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = __neg__ = __call__
    __and__ = __rand__ = __invert__ = __call__


def member(parent: str, name: str, why: str) -> Absent:
    if name.startswith("__") and name != "__version__":
        raise AttributeError(name)
    return Absent(f"{parent}.{name}", (Exception,), {"why": why})  # it may stand after `except`


def expected(frame: FrameType | None) -> bool:
    """Reports whether the package that imports is inside a `try` or `with` of its own."""
    importer = None
    while frame:
        if not is_machinery(frame):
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
        error = ModuleNotFoundError(f"{name} is not available: {why}", name=name)
        vars(error)["absent"] = why  # for _foreign, if the package has no other way after all
        raise _refusals.failed_import(error, sys._getframe(1))
    return module(name, why)


def sizeof(kind: Absent) -> int:
    """Pure packages ask ctypes how wide the machine is."""
    if kind.__name__.removeprefix("ctypes.c_") not in "int uint long ulong size_t ssize_t void_p voidp".split():
        kind()
    return 4


KNOWN: dict[str, dict[str, object]] = {"ctypes": {"sizeof": sizeof}, "resource": {"RLIM_INFINITY": -1}}


def module(name: str, why: str) -> ModuleType:
    made = ModuleType(name)
    vars(made).update(KNOWN.get(name, {}), __getattr__=lambda attribute: member(name, attribute, why))
    return made

"""Prepares the packages that the setting prepare_packages names. Nobody has tested them, so no method is called.

The start only does what the top level could have done itself: it imports, and it reads the properties that lead to a
method. Nothing is undone, and random numbers count as they do there."""

import inspect
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

import _authored
import _environ
import _guesthand as host
import _rehearsal
import _result_types
from _bytecode import instructions

WARN = 4


def module_of(value: Any) -> str:
    kind = type(value)
    if issubclass(kind, ModuleType):
        return str(value.__name__)
    return str((value if issubclass(kind, (type, FunctionType, MethodType)) else kind).__module__)


def is_in(package: str, module: str) -> bool:
    return f"{module}.".startswith(f"{package}.")


def chains(code: CodeType) -> Iterator[tuple[list[str], bool]]:
    """Yields each row of attributes from a global on that the code calls or assigns to, and whether it assigns."""
    chain: list[str] = []
    steps = list(instructions(code))
    for (_, name, argument), (_, second, _), (_, third, _) in zip(steps, steps[1:], steps[2:], strict=False):
        if name == "LOAD_GLOBAL" or (name == "LOAD_ATTR" and chain):
            chain = [*(chain if name == "LOAD_ATTR" else ()), code.co_names[argument >> 1]]
            if argument & 1 or second == "PUSH_NULL":
                yield chain, False
            elif second == "STORE_ATTR" or third == "STORE_SUBSCR":
                yield chain, True
        else:
            chain = []


def configures(package: str, value: Any, attributes: list[str]) -> bool:
    """Reports whether an assignment may change what a late import or a property of the package would copy."""
    for name in attributes:
        if is_in(package, module_of(value)):
            break
        value = inspect.getattr_static(value, name, None)
    return value is os.environ or is_in(package, module_of(value))


def import_early(package: str, function: _authored.Function) -> None:
    for module, _ in _authored.late_modules(function):
        if is_in(package, module):
            with suppress(ImportError):  # the package may have a fallback; if not, the message gets the error
                import_module(module)


def follow(package: str, value: Any, attributes: list[str]) -> None:
    for name in attributes:
        read: Any = getattr if is_in(package, module_of(value)) else inspect.getattr_static  # which runs no code
        value = read(value, name, None)
    if type(value) in (FunctionType, MethodType) and is_in(package, module_of(value)):
        function = inspect.unwrap(getattr(value, "__func__", value))
        if inspect.isfunction(function):
            import_early(package, (function.__code__, function.__globals__))
            _result_types.complete(function)


def checked(package: str, what: str, step: Callable[[], None]) -> None:
    """Ends the start if a step fails or misses a secret, because every message would get what that step has left."""
    withheld = _environ.names("start.withheld")
    faults: list[str] = []
    variables: Any = _environ.Variables
    real = variables.__getitem__, variables.__iter__

    def read(self: Any, name: bytes) -> Any:
        if name in withheld:
            faults.insert(0, f"reads the secret {name.decode()}")
        return real[0](self, name)

    def list_all(self: Any) -> Any:
        if withheld:
            faults.append("lists the environment, which lacks the secrets")
        return real[1](self)

    variables.__getitem__, variables.__iter__ = read, list_all
    try:
        step()
    except MemoryError:
        raise
    except Exception as e:
        faults.insert(0, f"raises {e!r}")
    finally:
        variables.__getitem__, variables.__iter__ = real
    if faults:
        raise RuntimeError(f'during the start, {what} {faults[0]}; remove "{package}" from prepare_packages')


def prepare(package: str) -> None:
    found = [(shared[root], root, attributes, assigns) for code, shared in _authored.functions()
             for (root, *attributes), assigns in chains(code) if root in shared]
    for value, root, attributes, assigns in found:
        if assigns and configures(package, value, attributes):
            _rehearsal.left_out(package, f"a function changes {'.'.join((root, *attributes))}, which it may read")
            return
    for function in _authored.functions():
        checked(package, f"an import in {function[0].co_qualname}", partial(import_early, package, function))
    for value, root, attributes, assigns in found:
        if not assigns and _rehearsal.has_room():
            checked(package, ".".join((root, *attributes)), partial(follow, package, value, attributes))
    if package not in sys.modules:
        host.log(WARN, f"prepare_packages names {package}, but the script imports no module of that name")

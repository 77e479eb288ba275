"""Prepares the packages that the setting prepare_packages names. Nobody has tested them, so nothing of them is called.

The start only does what the top level could have done itself: it imports, and it reads the attributes that lead to a
method. Nothing is undone, and random numbers count as they do there."""

import inspect
import sys
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from itertools import pairwise
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

import _authored
import _environ
import _rehearsal
import _result_types
from _bytecode import instructions


def module_of(value: Any) -> str:
    kind = type(value)
    if issubclass(kind, ModuleType):
        return str(value.__name__)
    return str((value if issubclass(kind, (type, FunctionType, MethodType)) else kind).__module__)


def is_in(package: str, module: str) -> bool:
    return f"{module}.".startswith(f"{package}.")


def called(code: CodeType) -> Iterator[list[str]]:
    """Yields each call that begins with a global, like client.orders.create. To read a value may change it."""
    chain: list[str] = []
    for (_, name, argument), (_, following, _) in pairwise(instructions(code)):
        if name == "LOAD_GLOBAL":
            chain, is_call = [code.co_names[argument >> 1]], argument & 1
        elif name == "LOAD_ATTR" and chain:
            chain, is_call = [*chain, code.co_names[argument >> 1]], argument & 1
        else:
            chain = []
        if chain and (is_call or following == "PUSH_NULL"):
            yield chain


def import_early(package: str, function: _authored.Function) -> None:
    for module, _ in _authored.late_modules(function):
        if is_in(package, module):
            import_module(module)


def follow(package: str, value: Any, attributes: list[str]) -> None:
    for name in attributes:
        read: Any = getattr if is_in(package, module_of(value)) else inspect.getattr_static  # which runs no code
        value = read(value, name, None)
    if type(value) in (FunctionType, MethodType) and is_in(package, module_of(value)):
        function = inspect.unwrap(getattr(value, "__func__", value))
        import_early(package, (function.__code__, function.__globals__))
        _result_types.complete(value)


def checked(package: str, what: str, step: Callable[[], None]) -> None:
    """Ends the start if a step fails or misses a secret, because every message would get what that step has left."""
    withheld = _environ.names("start.withheld")
    missed: list[bytes] = []
    variables: Any = _environ.Variables
    real = variables.__getitem__, variables.__iter__

    def read(self: Any, name: bytes) -> Any:
        missed.extend({name}.intersection(withheld))
        return real[0](self, name)

    def list_all(self: Any) -> Any:
        missed.extend(withheld)
        return real[1](self)

    advice = f'so the start cannot prepare it; remove "{package}" from prepare_packages'
    variables.__getitem__, variables.__iter__ = read, list_all
    try:
        step()
    except MemoryError:
        raise
    except Exception as e:
        if not missed:
            raise RuntimeError(f"{what} raises {e!r}, {advice}") from None
    finally:
        variables.__getitem__, variables.__iter__ = real
    if missed:
        raise RuntimeError(f"{what} reads the secret {missed[0].decode()}, {advice}, or set secrets_at_start")


def prepare(package: str) -> None:
    for code, shared in _authored.functions():
        checked(package, f"an import in {code.co_qualname}", partial(import_early, package, (code, shared)))
        for root, *attributes in called(code):
            if root in shared and _rehearsal.has_room():
                checked(package, ".".join((root, *attributes)), partial(follow, package, shared[root], attributes))
    if package not in sys.modules:
        _rehearsal.left_out(package, "prepare_packages names it, but your code imports no module of that name")

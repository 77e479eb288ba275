"""Makes up arguments and answers from the types that a method declares, and completes those types."""

import builtins
import sys
import typing
from collections.abc import Iterable, Mapping
from enum import Enum
from importlib import import_module
from types import NoneType, UnionType
from typing import Any

from _bytecode import imported
from _importer import Importer

MAX_DEPTH = 6
MAX_VALUES = 200

PLAIN = {"str": "a", "int": 1, "float": 0.5, "bool": False, "datetime": "2020-01-01T00:00:00Z", "date": "2020-01-01"}


class Names(dict[str, Any]):
    """Finds what a module imports only for type checkers."""

    def __init__(self, module: str) -> None:
        super().__init__(vars(builtins) | vars(sys.modules[module]))

    def __missing__(self, name: str) -> Any:
        for full in imported(Importer().get_code(self["__name__"]), self["__package__"]):
            module, _, member = full.rpartition(".")
            if member == name and module.partition(".")[0] == self["__name__"].partition(".")[0]:
                return getattr(import_module(module), name)
        raise KeyError(name)


def resolved(kind: Any, module: str, imports: bool = False) -> Any:
    """Returns the type without its wrappers, or None if a name in it is unknown."""
    for _ in range(MAX_DEPTH):
        origin = typing.get_origin(kind)
        if type(kind) is typing.ForwardRef:
            kind, module = kind.__forward_arg__, kind.__forward_module__ or module
        elif type(kind) is str:
            try:
                kind = eval(kind, vars(sys.modules[module]), Names(module) if imports else {})
            except (NameError, AttributeError, TypeError, SyntaxError):
                return None
        elif type(kind).__name__ == "TypeAliasType":
            kind = kind.__value__
        elif getattr(origin, "__name__", "") in ("Annotated", "Required", "NotRequired", "ReadOnly"):
            kind = typing.get_args(kind)[0]
        else:
            return kind
    return None


def is_model(kind: Any) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_complete__") and hasattr(kind, "model_rebuild")


def fields(kind: Any) -> Iterable[tuple[str, Any, str]]:
    """Returns the name, the type and the declaring module of each field. An optional key of a TypedDict is left out."""
    if is_model(kind):
        kind.model_rebuild(raise_errors=False, _parent_namespace_depth=0)  # pydantic may have put off its schema
        return [(field.alias or name, field.annotation, kind.__module__) for name, field in kind.model_fields.items()]
    return [(name, field, base.__module__) for base in kind.__mro__
            for name, field in vars(base).get("__annotations__", {}).items()
            if name[0] != "_" and (name not in getattr(kind, "__optional_keys__", ()) or "Required[" in str(field))]


class Example:
    """Makes a value that JSON can hold. Of a union it takes the first type that gives one."""

    def __init__(self, is_argument: bool) -> None:
        self.is_argument = is_argument  # it has only what is required, because a package may refuse combinations
        self.room = MAX_VALUES

    def of(self, kind: Any, module: str, depth: int = 0) -> Any:
        """Returns None if there is no example."""
        self.room -= 1
        if depth > MAX_DEPTH or self.room < 0:
            return None
        kind = resolved(kind, module, imports=depth == 0)
        origin, members = typing.get_origin(kind) or kind, typing.get_args(kind)
        if origin is typing.Literal:
            return members[0]
        if origin in (typing.Union, UnionType):
            if self.is_argument and str in members:
                return "a"
            values = (self.of(member, module, depth) for member in members if member is not NoneType)
            return next((value for value in values if value is not None), None)
        if not isinstance(origin, type):
            return None
        if issubclass(origin, Enum):
            return next((member.value for member in origin), None)
        if origin.__module__.partition(".")[0] not in sys.stdlib_module_names:
            found = {name: self.of(field, where, depth + 1) for name, field, where in fields(origin)
                     if not (self.is_argument and NoneType in typing.get_args(field))}
            return {name: value for name, value in found.items() if value is not None}
        if issubclass(origin, Mapping):
            return {}
        if members and issubclass(origin, Iterable):
            return [value for value in [self.of(members[0], module, depth + 1)] if value is not None]
        return PLAIN.get(origin.__name__)


def inner_types(kind: Any, module: str) -> list[Any]:
    """Returns the types that a type names. If it is a model, it is complete afterwards."""
    kind = resolved(kind, module)
    return [field for _, field, _ in fields(kind)] if is_model(kind) else list(typing.get_args(kind))

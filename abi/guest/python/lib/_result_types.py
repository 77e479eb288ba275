"""Completes the types that a method returns. Generated SDKs let pydantic build their schemas at the first use."""

import inspect
import sys
import typing
from typing import Any

import _rehearsal

MAX_WRAPPERS = 6
MAX_TYPES = 1000


def resolved(kind: Any, module: str) -> Any:
    """Returns the type without its wrappers, or None if a name in it is unknown."""
    for _ in range(MAX_WRAPPERS):
        if type(kind) is typing.ForwardRef:
            kind, module = kind.__forward_arg__, kind.__forward_module__ or module
        elif type(kind) is str:
            try:
                kind = eval(kind, vars(sys.modules[module]), {})
            except (NameError, AttributeError, TypeError, SyntaxError):
                return None
        elif type(kind).__name__ == "TypeAliasType":
            kind = kind.__value__
        elif typing.get_origin(kind) is typing.Annotated:
            kind = typing.get_args(kind)[0]
        else:
            return kind
    return None


def inner_types(kind: Any, module: str) -> list[Any]:
    """Returns the types that a type names. If it is a model, it is complete afterwards."""
    kind = resolved(kind, module)
    if isinstance(kind, type) and hasattr(kind, "__pydantic_complete__") and hasattr(kind, "model_rebuild"):
        model: Any = kind
        model.model_rebuild(raise_errors=False, _parent_namespace_depth=0)
        return [field.annotation for field in model.model_fields.values()]
    return list(typing.get_args(kind))


def complete(method: Any) -> None:
    function = inspect.unwrap(getattr(method, "__func__", method))
    if not inspect.isfunction(function):
        return
    kinds = [function.__annotations__.get("return")]
    seen: set[int] = set()
    for kind in kinds:  # the list grows meanwhile
        if id(kind) not in seen and len(seen) < MAX_TYPES and _rehearsal.has_memory():
            seen.add(id(kind))
            kinds += inner_types(kind, function.__module__)

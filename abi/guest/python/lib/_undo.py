"""Puts back what a rehearsal has changed, so that no message finds its counters, ids, cookies or made-up answers.

Code can change only what it reaches from its arguments and from the globals that it names. So each function is shown to
`note` before it runs. What stays are imports, and caches of pure functions and of types."""

import gc
import sys
from _thread import _local
from _weakref import ref
from collections import OrderedDict, deque
from collections.abc import Iterable
from contextvars import ContextVar
from functools import _lru_cache_wrapper
from itertools import chain
from operator import is_
from types import (BuiltinFunctionType, CellType, CodeType, FrameType, FunctionType, GeneratorType,
                   MemberDescriptorType, ModuleType, NoneType)
from typing import Any

MAX_OBJECTS = 200_000
BATCH = 64

PLAIN = {str, bytes, int, float, bool, NoneType}
DATA = {dict, list, OrderedDict}
SKIPPED = PLAIN | {BuiltinFunctionType, CodeType, FrameType, GeneratorType}
# They know types, and nothing of a call.
TYPING = set("abc annotated_types enum pydantic pydantic_core typing typing_extensions typing_inspection".split())
# The state of the start itself.
OURS = "_rehearsal", "_authored", "_draws", "_examples", "_expressions", "_packages", "_patch_", "_undo", "importer"
ABSENT = object()


class TooLarge(Exception):
    pass


def package_of(kind: type) -> str:
    return str(getattr(kind, "__module__", "")).partition(".")[0]


def is_type(value: Any) -> bool:
    kind = type(value)
    if kind is ref:
        return is_type(value())
    return issubclass(kind, type) or package_of(kind) in ("typing", "types")


def same(now: Any, then: Any) -> bool:
    return len(now) == len(then) and all(map(is_, now, then))


class Batch:
    """Plain dicts and lists. A service's description has thousands, so they are copied and compared in C."""

    def __init__(self, values: list[Any]) -> None:
        self.values, self.copies = values, [value.copy() for value in values]
        self.items = self.flat()

    def flat(self) -> list[Any]:
        return [*chain.from_iterable(self.values), *gc.get_referents(*self.values), *map(len, self.values)]

    def restore(self) -> None:
        if not same(self.flat(), self.items):
            for value, copy in zip(self.values, self.copies, strict=True):
                restore_collection(value, copy)


class Undo:
    def __init__(self, impure: set[CodeType]) -> None:
        self.seen: dict[int, Any] = {}
        self.namespaces: dict[int, tuple[Any, dict[str, Any]]] = {}  # of modules and classes, each with its owner
        self.batches: list[Batch] = []
        self.collections: list[tuple[Any, Any]] = []  # of other classes, each with a copy
        self.slots: list[tuple[Any, Any, Any]] = []  # the descriptor, the object and the value
        self.caches: list[tuple[Any, int]] = []  # those of functools, with their sizes
        self.impure = impure  # what has depended on the clock, random numbers, a secret or an answer

    def note(self, code: CodeType, shared: dict[str, Any]) -> None:
        """Remembers what a function can reach from its globals."""
        pending, visited = [self.namespace(sys.modules.get(shared.get("__name__", ""), shared), shared)], set()
        for names in pending:  # the list grows meanwhile
            for value in [names[name] for name in code.co_names if name in names]:
                if not issubclass(type(value), ModuleType):
                    self.keep(value)
                elif id(value) not in visited and value.__name__.partition(".")[0] not in sys.stdlib_module_names:
                    visited.add(id(value))
                    pending.append(self.namespace(value, vars(value)))

    def namespace(self, owner: Any, names: Any) -> dict[str, Any]:
        if id(owner) not in self.namespaces:
            self.namespaces[id(owner)] = owner, dict(names)
        return self.namespaces[id(owner)][1]

    def keep(self, root: Any) -> None:
        """Remembers an object, and all that it refers to."""
        level = [root]
        while level:
            new = {id(value): value for value in level if type(value) not in SKIPPED and id(value) not in self.seen}
            self.seen.update(new)
            if len(self.seen) > MAX_OBJECTS:
                raise TooLarge
            data = [value for value in new.values() if type(value) in DATA]
            self.batches += [Batch(data[at:at + BATCH]) for at in range(0, len(data), BATCH)]
            level = gc.get_referents(*data)
            level += [inner for value in new.values() if type(value) not in DATA for inner in self.remember(value)]

    def remember(self, value: Any) -> Iterable[Any]:
        """Returns what the value refers to."""
        kind = type(value)
        if kind is tuple:
            return tuple(value)
        if kind is FunctionType:
            return value.__closure__, value.__defaults__, value.__kwdefaults__
        if issubclass(kind, type):
            return self.remember_class(value)
        if issubclass(kind, ModuleType) or package_of(kind) in TYPING or package_of(kind).startswith(OURS):
            return ()
        if kind.__module__ == "logging" and kind.__name__ == "Manager":  # it has all loggers
            return ()
        if kind is ContextVar:
            return [value.get(None)]
        if kind is ref:
            return [value()]
        if kind is _lru_cache_wrapper:
            self.caches.append((value, value.cache_info().currsize))
            return [value()] if self.caches[-1][1] and takes_nothing(value) else ()
        if kind is CellType:
            self.slots.append((CellType.cell_contents, value, next(iter(gc.get_referents(value)), ABSENT)))
        elif issubclass(kind, dict):
            self.collections.append((value, dict(base_of(kind).items(value))))
        elif issubclass(kind, (list, set, deque, bytearray)):
            self.collections.append((value, list(base_of(kind).__iter__(value))))
        return [*gc.get_referents(value), *self.remember_attributes(value)]

    def remember_attributes(self, value: Any) -> list[Any]:
        kind = type(value)
        for base in kind.__mro__:
            if "__slots__" in vars(base):
                for slot in [slot for slot in vars(base).values() if type(slot) is MemberDescriptorType]:
                    self.slots.append((slot, value, slot_value(slot, value)))
        if issubclass(kind, _local):
            return [_local.__getattribute__(value, "__dict__")]
        if not kind.__dictoffset__:
            return []
        # A proxy's own __dict__ would look at its target.
        getters = (vars(base)["__dict__"] for base in reversed(kind.__mro__) if "__dict__" in vars(base))
        return [getter.__get__(value) for getter in getters if type(getter).__name__.endswith("_descriptor")][:1]

    def remember_class(self, kind: type) -> Iterable[Any]:
        if package_of(kind) in sys.stdlib_module_names or package_of(kind) in TYPING:
            return ()
        names = self.namespace(kind, vars(kind))
        return [*kind.__bases__, *(value for name, value in names.items() if not name.startswith(("__", "_abc_"))
                                   and not (type(value) is FunctionType and not value.__closure__))]

    def restore(self) -> None:
        """May be called again, after another round."""
        for owner, then in self.namespaces.values():
            restore_names(owner, then)
        for batch in self.batches:
            batch.restore()
        for value, copy in self.collections:
            restore_collection(value, copy)
        for slot, value, old in self.slots:
            if slot_value(slot, value) is not old:
                slot.__delete__(value) if old is ABSENT else slot.__set__(value, old)
        for cache, size in self.caches:
            if cache.cache_info().currsize != size and not self.is_pure(cache):
                cache.cache_clear()

    def is_pure(self, cache: Any) -> bool:
        """A function without arguments may have made the one object of its class, which the rehearsal has then used."""
        if getattr(cache.__wrapped__, "__code__", None) in self.impure:
            return False
        return not takes_nothing(cache) or type(cache()) in PLAIN or is_type(cache())


def takes_nothing(cache: Any) -> bool:
    code = getattr(cache.__wrapped__, "__code__", None)
    return code is not None and not code.co_argcount + code.co_kwonlyargcount and not code.co_flags & (4 | 8)


def base_of(kind: type) -> Any:
    """Returns the class in C whose methods change a collection, without those of a subclass."""
    return next(base for base in kind.__mro__ if base.__flags__ & 256)  # it is immutable


def slot_value(slot: Any, owner: Any) -> Any:
    try:
        return slot.__get__(owner)
    except (AttributeError, ValueError):  # an empty cell has the second
        return ABSENT


def restore_names(owner: Any, then: dict[str, Any]) -> None:
    """Keeps Python's and pydantic's own names, and new ones that a late import has bound."""
    now = owner if type(owner) is dict else vars(owner)
    if same(now.values(), then.values()):
        return
    is_class = isinstance(owner, type)
    for name in now.keys() | then.keys():
        new, old = now.get(name, ABSENT), then.get(name, ABSENT)
        is_imported = old is ABSENT and (is_type(new) or type(new) in (FunctionType, ModuleType))
        if new is old or name.startswith("__") or is_imported:
            continue
        if old is ABSENT:
            type.__delattr__(owner, name) if is_class else now.pop(name)
        else:
            type.__setattr__(owner, name, old) if is_class else now.update({name: old})


def restore_collection(now: Any, then: Any) -> None:
    base = base_of(type(now))
    if isinstance(then, dict):
        restore_dict(base, now, then)
    elif not same(list(base.__iter__(now)), then):
        base.clear(now)
        (base.update if base is set else base.extend)(now, then)


def restore_dict(base: Any, now: Any, then: dict[Any, Any]) -> None:
    """Keeps what has been learned about a type."""
    if same(base.values(now), then.values()) and same(base.keys(now), then):
        return
    learned = {key: value for key, value in base.items(now)
               if is_type(key) and key not in then and type(value) not in (int, float, list)}
    base.clear(now)
    for key, value in (then | learned).items():
        base.__setitem__(now, key, value)

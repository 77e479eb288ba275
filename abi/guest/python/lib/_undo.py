"""Puts back what a rehearsal has changed, so that no message finds its counters, ids, cookies or made-up answers.

Code can change only what it reaches from its arguments and from the globals that it names. So each function is shown to
`note` before it runs. What stays are imports, and what has been learned about types."""

import gc
import sys
from _random import Random
from _thread import _local
from _weakref import CallableProxyType, ProxyType, ref
from collections import OrderedDict, deque
from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar
from functools import _lru_cache_wrapper
from itertools import chain
from operator import is_
from types import (CellType, CodeType, FrameType, FunctionType, GenericAlias, MemberDescriptorType, ModuleType,
                   NoneType, UnionType)
from typing import Any

from _bytecode import imported
from _fork import unlock
from _image import LOCKS

MAX_OBJECTS = 200_000
BATCH = 64
IMMUTABLE = 256  # a flag of most classes in C

PLAIN = {str, bytes, int, float, bool, NoneType}
DATA = {dict, list, OrderedDict}
SKIPPED = PLAIN | {CodeType, FrameType}
# They know types, and nothing of a call.
TYPING = set("abc annotated_types enum pydantic pydantic_core typing typing_extensions typing_inspection".split())
# The state of the start itself.
OURS = "_rehearsal", "_authored", "_draws", "_examples", "_expressions", "_packages", "_patch_", "_undo", "importer"
# The modules whose classes in C are immutable, or have a state that this file restores.
KNOWN = set("""_contextvars _json _random _struct _thread builtins collections datetime decimal functools operator re
types weakref zoneinfo""".split())
# Why a function's cached results may have to go. An impure one has used the clock, chance, a secret or an answer.
NOT_OF_TYPES, IMPURE = 1, 2
ABSENT = object()


class CannotUndo(Exception):
    pass


def package_of(kind: Any) -> str:
    return str(getattr(kind, "__module__", "")).partition(".")[0]


def is_type(value: Any) -> bool:
    kind = type(value)
    if kind is ref:
        return is_type(value())
    return issubclass(kind, (type, GenericAlias, UnionType)) or package_of(kind) in ("typing", "typing_extensions")


def is_immutable(value: Any) -> bool:
    return type(value) in PLAIN or is_type(value) or (issubclass(type(value), tuple) and all(map(is_immutable, value)))


def describes(value: Any, key: Any) -> bool:
    """An object that is kept under a class may be its only instance, with made-up arguments."""
    is_class = isinstance(key() if type(key) is ref else key, type)
    return not is_class or is_type(value) or package_of(type(value)) in TYPING


def is_special(name: Any) -> bool:
    return type(name) is str and (name == "_abc_impl" or (name.startswith("__") and name.endswith("__")))


def is_watched(names: dict[str, Any]) -> bool:
    package = str(names.get("__name__")).partition(".")[0]
    return package not in sys.stdlib_module_names and package not in TYPING and not package.startswith(OURS)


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
    def __init__(self, verdicts: dict[CodeType, int]) -> None:
        self.seen: dict[int, Any] = {}
        self.namespaces: dict[int, tuple[Any, dict[str, Any]]] = {}  # of modules and classes, each with its owner
        self.batches: list[Batch] = []
        self.collections: list[tuple[Any, Any]] = []  # of other classes, each with a copy
        self.slots: list[tuple[Any, Any, Any]] = []  # the descriptor, the object and the value
        self.caches: dict[Any, list[tuple[Any, int]]] = {}  # those of functools by their code, each with its misses
        self.irreplaceable: set[Any] = set()  # the codes of those that hold objects which others may know
        self.free_locks: list[Any] = []
        self.generators: list[tuple[Any, Any]] = []  # of random numbers, with their states
        self.verdicts = verdicts

    def note(self, code: CodeType, shared: dict[str, Any]) -> None:
        """Remembers what a function can reach from its globals."""
        late = [sys.modules.get(name) for name in imported(code, shared.get("__package__") or "")]
        pending, visited = [self.namespace(sys.modules.get(shared.get("__name__", ""), shared), shared)], set()
        values = []
        for names in pending:  # the list grows meanwhile
            for value in [*late, *(names[name] for name in code.co_names if name in names)]:
                if not issubclass(type(value), ModuleType):
                    values.append(value)
                elif id(value) not in visited and is_watched(vars(value)):
                    visited.add(id(value))
                    pending.append(self.namespace(value, vars(value)))
        self.keep(*values)

    def namespace(self, owner: Any, names: Any) -> dict[str, Any]:
        if id(owner) not in self.namespaces:
            self.namespaces[id(owner)] = owner, dict(names)
        return self.namespaces[id(owner)][1]

    def keep(self, *roots: Any) -> None:
        """Remembers objects, and all that they refer to."""
        level, seen = list(roots), self.seen
        while level:
            data: list[Any] = []
            others: list[Any] = []
            for value in level:
                kind = type(value)
                if kind not in SKIPPED and id(value) not in seen:
                    seen[id(value)] = value
                    (data if kind in DATA else others).append(value)
            if len(seen) > MAX_OBJECTS:
                raise CannotUndo("its objects are too many")
            self.batches += [Batch(data[at:at + BATCH]) for at in range(0, len(data), BATCH)]
            level = gc.get_referents(*data)
            for value in others:
                level += value if type(value) is tuple else self.remember(value)

    def remember(self, value: Any) -> Iterable[Any]:
        """Returns what the value refers to."""
        kind = type(value)
        if kind is FunctionType:
            return value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)
        if issubclass(kind, type):
            return self.remember_class(value)
        if issubclass(kind, ModuleType):
            names = self.namespace(value, vars(value)) if is_watched(vars(value)) else {}
            return [inner for name, inner in names.items() if type(inner) in DATA and not is_special(name)]
        package = package_of(kind)
        if package in TYPING or package.startswith((*OURS, "logging")):
            return ()
        if kind is ContextVar:
            return [value.get(None)]
        if kind is ref:
            return [value()]
        if kind in (ProxyType, CallableProxyType):
            with suppress(ReferenceError, AttributeError):
                return [value.__repr__.__self__]
            return ()
        if kind is _lru_cache_wrapper:
            return self.remember_cache(value)
        base = base_of(kind)
        if package_of(base) not in KNOWN or hasattr(base, "__next__"):
            raise CannotUndo(f"a change to an object of the class {base.__name__} could not be undone")
        if kind in LOCKS and not (value.locked() if kind is LOCKS[0] else value._is_owned()):
            self.free_locks.append(value)
        elif base is Random:
            self.generators.append((value, Random.getstate(value)))
        elif kind is CellType:
            self.slots.append((CellType.cell_contents, value, next(iter(gc.get_referents(value)), ABSENT)))
        elif issubclass(kind, dict):
            self.collections.append((value, dict(base.items(value))))
        elif issubclass(kind, (list, set, deque, bytearray)):
            self.collections.append((value, list(base.__iter__(value))))
        return [*gc.get_referents(value), *self.remember_attributes(value)]

    def remember_cache(self, cache: Any) -> list[Any]:
        function = cache.__wrapped__
        if not is_watched({"__name__": package_of(function)}):
            return []
        code = getattr(function, "__code__", None)
        self.caches.setdefault(code, []).append((cache, cache.cache_info().misses))
        if not all(map(is_immutable, results(cache))):
            self.irreplaceable.add(code)
        return [*results(cache), function]

    def note_miss(self, code: CodeType, arguments: Iterable[Any]) -> None:
        """A cached result may stay only if it is about types, or is one. Any other goes with all of its cache."""
        others = [value for value in arguments if type(value) not in PLAIN]
        if not others or not all(map(is_type, others)):
            self.verdicts.setdefault(code, NOT_OF_TYPES)
            if code in self.irreplaceable:
                raise CannotUndo(f"it would add to the cache of {code.co_qualname}")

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
        package = package_of(kind)
        if package in sys.stdlib_module_names or package in TYPING:
            return ()
        names = self.namespace(kind, vars(kind))
        held = [value for name, value in names.items()
                if (value.__closure__ if type(value) is FunctionType else type(value) not in SKIPPED)
                and not is_special(name)]
        return [type(kind), *kind.__bases__, *held]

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
        for generator, state in self.generators:
            Random.setstate(generator, state)
        for lock in self.free_locks:  # a made-up answer may have raised an error before the release
            unlock(lock)
        for code, caches in self.caches.items():
            verdict = self.verdicts.get(code) if code else IMPURE
            for cache, misses in caches:
                if verdict and cache.cache_info().misses != misses:
                    if verdict == IMPURE or not all(map(is_type, results(cache))):
                        cache.cache_clear()


def results(cache: Any) -> list[Any]:
    """The collector lists a cache's class, the key, result and class of each link, its dict and its function."""
    parts = gc.get_referents(cache)
    own = next(at for at, part in enumerate(parts) if part is cache.__wrapped__ and type(parts[at - 1]) is dict) - 1
    return parts[2:own:3] if cache.cache_info().maxsize else list(parts[own].values())


def base_of(kind: type) -> Any:
    """Returns the class in C whose methods change a collection, without those of a subclass."""
    return next(base for base in kind.__mro__
                if base.__flags__ & IMMUTABLE or type(vars(base).get("__new__")) is type(len))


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
        if new is old or is_special(name) or is_imported:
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
               if is_type(key) and key not in then and describes(value, key)}
    base.clear(now)
    for key, value in (then | learned).items():
        base.__setitem__(now, key, value)

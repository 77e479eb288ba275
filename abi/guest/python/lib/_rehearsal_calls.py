"""Prepares the calls of a service's SDK, whichever it is. Most SDKs import their resources and build their schemas at
the first use, which each message would repeat.

Each expression of the author that begins with a package's object is rehearsed with made-up arguments and answers, and
its effects are undone. The imports that it needs are made apart from it, and stay."""

import contextvars
import inspect
import json
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from itertools import islice
from types import FunctionType, MethodType, ModuleType
from typing import Any

import _authored
import _examples
import _rehearsal
from _bytecode import imported
from _expressions import Call, Expression, Reader
from _importer import Importer
from _rehearsal_watch import OBSERVERS, Watch
from _undo import PLAIN, TYPING

MAX_EXPRESSIONS = 48
MAX_CLIENTS = 8
MAX_ITEMS = 32
MAX_TYPES = 1000
ROUNDS = 3

ENDINGS = "close", "flush", "shutdown"  # there is nothing to learn from them
HTTP = "aiohttp.", "botocore.", "http.client.", "httpx.", "httpx2.", "requests.", "urllib.request.", "urllib3."


def module_of(value: Any) -> str:
    kind = type(value)
    if issubclass(kind, ModuleType):
        return str(value.__name__)
    return str((value if issubclass(kind, (type, FunctionType, MethodType)) else kind).__module__)


@cache
def speaks_http(package: str) -> bool:
    """Only such a package is called. Others, like a queue in a file, could have effects that cannot be undone."""
    return any(names_http(name, sys.modules[name]) for name in list(sys.modules) if name.partition(".")[0] == package)


def names_http(name: str, module: Any) -> bool:
    used = {module_of(value) for value in list(getattr(module, "__dict__", {}).values())}
    if not used.isdisjoint(("http", "urllib")) and type(module.__loader__).__name__ in ("Importer", "Adapter"):
        used.update(imported(Importer().get_code(name), module.__package__))  # import urllib.request binds only urllib
    return any(f"{one}.".startswith(HTTP) for one in used)


def is_installed(value: Any) -> bool:
    module = module_of(value)
    package = module.partition(".")[0]
    return (package not in TYPING and not module.startswith(OBSERVERS) and _authored.is_installed(module)
            and (speaks_http(package) or "_prepare_" + package not in sys.modules))


def from_package(found: Expression) -> Expression:
    """Skips the author's own modules and objects at the beginning."""
    root, steps = found.root, found.steps
    while root is not None and steps and not is_installed(root):
        own = type(steps[0]) is str and _authored.is_authors(module_of(root))
        root, steps = (inspect.getattr_static(root, str(steps[0]), None), steps[1:]) if own else (None, steps)
    return Expression(root, steps, found.place)


def expressions() -> Iterator[Expression]:
    """Code often gets its client from elsewhere. Then each known client that has the attribute is tried."""
    functions = _authored.functions()
    values = [value for shared in {id(shared): shared for _, shared in functions}.values() for value in shared.values()]
    clients = [Expression(v) for v in values if not callable(v) and type(v) is not ModuleType and is_client(v)]
    found = [from_package(one) for function in functions for one in Reader(*function).read()]
    for one in found:
        if one.root is not None and one.steps:
            yield one
            made = constructor(one)
            if made and len(made.steps) == len(one.steps):
                clients.append(made)
    for one in found:
        if one.root is None and any(type(step) is Call for step in one.steps[2:]):
            yield from (with_client for client in clients[:MAX_CLIENTS] for with_client in continued(client, one))


def is_client(value: Any) -> bool:
    return is_installed(value) and speaks_http(module_of(value).partition(".")[0])


def constructor(found: Expression) -> Expression | None:
    """Returns the beginning of an expression that makes a client, with the client's class as its root."""
    root, steps = found.root, found.steps
    while steps and type(steps[0]) is str and type(root) is ModuleType:
        root, steps = vars(root).get(steps[0]), steps[1:]
    if len(steps) == 1 and type(steps[0]) is Call and isinstance(root, type) and is_client(root):
        return Expression(root, steps)
    return None


def continued(client: Expression, found: Expression) -> Iterator[Expression]:
    for at, step in enumerate(found.steps[:-1]):
        if type(step) is str and step not in vars(dict) and inspect.getattr_static(client.root, step, None) is not None:
            yield Expression(client.root, client.steps + found.steps[at:], found.place)
            return


class Rehearsal:
    def __init__(self, found: Expression) -> None:
        self.expression = found
        self.watch = Watch(lambda: json.dumps(self.answer, default=str).encode())
        self.answer: Any = {}
        self.examples: dict[tuple[Any, str], Any] = {}  # by function and parameter
        self.types: list[tuple[Any, str]] = []  # that the methods return, each with its module

    def run(self) -> None:
        contextvars.copy_context().run(self.evaluate, self.expression)

    def evaluate(self, found: Expression) -> Any:
        value = found.root
        self.watch.undo.keep(value)
        for at, step in enumerate(found.steps):
            if isinstance(step, str):
                owner, value = value, getattr(value, step)
                if issubclass(type(owner), ModuleType):  # the undo has only the names of a module
                    self.watch.undo.keep(value)
                continue
            self.answer = self.example(value, "return") or {}
            is_part = found is not self.expression or any(type(later) is Call for later in found.steps[at + 1:])
            # A function by itself may set up the package for good, as init() does.
            if not is_client(value) or not (is_part or type(value) is MethodType):
                return None
            value = self.call(value, step)
        return value

    def call(self, function: Any, call: Call) -> Any:
        signature = inspect.signature(function)
        bound = signature.bind_partial(*call.arguments, **call.named)
        for name, parameter in signature.parameters.items():
            if name in bound.arguments or (parameter.default is parameter.empty and "VAR" not in parameter.kind.name):
                value = self.value(bound.arguments.get(name, Expression(None)), None)
                if value is None and type(bound.arguments.get(name, Expression(None))) is Expression:
                    value = _rehearsal.URL if "url" in name else self.example(function, name)
                    value = "a" if value is None else value
                bound.arguments[name] = value
        result = function(*bound.args, **bound.kwargs)
        return self.wait(result) if inspect.iscoroutine(result) else result

    def value(self, argument: Any, unknown: Any = "a") -> Any:
        kind = type(argument)
        if kind in (list, tuple):
            return kind(map(self.value, argument))
        if kind is dict:
            return {key: self.value(value) for key, value in argument.items()}
        if kind is not Expression:
            return argument
        found = from_package(argument)
        if found.root is None or (found.steps and not is_client(found.root)):
            return unknown
        if found.steps or is_client(found.root):
            return self.evaluate(found)
        # A stream or a generator of the author would be used up.
        return self.copied(found.root, unknown)

    def copied(self, value: Any, unknown: Any = "a", depth: int = 0) -> Any:
        kind = type(value)
        if depth < _examples.MAX_DEPTH and kind in (list, tuple):
            return kind(self.copied(item, depth=depth + 1) for item in value[:MAX_ITEMS])
        if depth < _examples.MAX_DEPTH and kind is dict:
            return {key: self.copied(item, depth=depth + 1) for key, item in islice(value.items(), MAX_ITEMS)}
        return value if kind in PLAIN or issubclass(kind, type) else unknown

    def example(self, function: Any, name: str) -> Any:
        function = inspect.unwrap(getattr(function, "__func__", function))
        if type(function) is not FunctionType or name not in function.__annotations__:
            return None
        if (function, name) not in self.examples:
            declared = function.__annotations__[name], function.__module__
            self.examples[function, name] = _examples.Example(is_argument=name != "return").of(*declared)
            if name == "return":
                self.types.append(declared)
        return self.examples[function, name]

    def wait(self, coroutine: Any) -> Any:
        with closing(coroutine):
            from guesthand._loop import Loop
            with closing(Loop()) as loop:
                return loop.run_until_complete(coroutine)

    def repeat(self) -> None:
        self.watch.repeat(self.run, ROUNDS)

    def complete_types(self) -> None:
        """A real answer has other members of the unions than the example has."""
        seen: set[int] = set()
        for kind, module in self.types:  # the list grows meanwhile
            if id(kind) not in seen and len(seen) < MAX_TYPES and _rehearsal.has_room():
                seen.add(id(kind))
                self.types += [(inner, module) for inner in _examples.inner_types(kind, module)]


def name_of(found: Expression) -> str:
    """Leaves out what the code reads of the last call's result."""
    calls = [at for at, step in enumerate(found.steps) if type(step) is Call]
    return ".".join(step for step in found.steps[:calls[-1] if calls else None] if type(step) is str)


def prepare() -> None:
    rehearsals: dict[tuple[int, str], Rehearsal] = {}
    for found in expressions():
        if len(rehearsals) < MAX_EXPRESSIONS and not name_of(found).endswith(ENDINGS):
            rehearsals.setdefault((id(found.root), name_of(found)), Rehearsal(found))
    done = [one for one in rehearsals.values()
            if one.watch.run(one.run, f"{name_of(one.expression)} at {one.expression.place}")]
    for one in done:
        if one.types:
            one.watch.run(one.complete_types, f"the types of {name_of(one.expression)}")
    _rehearsal.repeats += [one.repeat for one in done if one.watch.has_asked]

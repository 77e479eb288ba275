"""Follows the names in a task to the author's other functions, and finds what they use that a handler lacks. It runs
none of them. So it misses a method whose name several classes have, and it counts branches that are never taken."""

import sys
from collections.abc import Iterator
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

import _authored
import _library
import _linux
import _names
import _packages
from _absent import Absent
from _bytecode import ATTRIBUTE, CONSTANT, IMPORT, NAME, with_inner, words
from guesthand._unfinished import is_own

from .found import Remedy
from .lenient import SKIPPED

Obstacle = tuple[str, str, Remedy]  # where, what, remedy

HTTP = {"aiohttp", "anthropic", "boto3", "httpx", "openai", "requests", "slack_sdk", "stripe", "urllib3"}
PROCESSES = {f"subprocess.{name}" for name in ("Popen", "call", "check_call", "check_output", "getoutput", "run")} | {
    "os.fork", "os.popen", "os.system", "multiprocessing.Pool", "multiprocessing.Process"}
ELSEWHERE = "replace that call, or leave these tasks to Celery's worker"


def unwrap(value: Any) -> FunctionType | None:
    """Returns the function below decorators. It compares types, because isinstance would wake lazy objects."""
    if type(value) in (MethodType, classmethod, staticmethod):
        return unwrap(value.__func__)
    if type(value) is FunctionType:
        return unwrap(vars(value).get("__wrapped__")) or value
    return None


def member(owner: Any, name: str) -> Any:
    if type(owner) is ModuleType:
        is_stand_in = owner.__spec__ is None and "__getattr__" in vars(owner)
        if vars(owner).get("__name__") in _names.MODULES and name not in vars(owner):
            return _linux.refused(owner.__name__, name)
        return getattr(owner, name, None) if is_stand_in else vars(owner).get(name)
    if issubclass(type(owner), type):
        return next((vars(base)[name] for base in owner.__mro__ if name in vars(base)), None)
    return None


def full_name(value: Any) -> str:
    if type(value) is ModuleType:
        return value.__name__
    if type(value) is FunctionType or issubclass(type(value), type):
        return f"{value.__module__}.{value.__name__}"
    return ""


def unique_methods() -> dict[str, FunctionType]:
    """Returns the author's methods whose name no other function has. Short names may be those of built-in types."""
    by_name: dict[str, list[FunctionType]] = {}
    for function in _authored.all_functions():
        by_name.setdefault(function.__code__.co_name, []).append(function)
    return {name: same[0] for name, same in by_name.items()
            if len(same) == 1 and "_" in name and "." in same[0].__qualname__}


def late_imports(code: CodeType, loaded: list[tuple[int, Any]]) -> list[str]:
    """Returns the absolute imports of a function, unless it expects them to fail."""
    if {"ImportError", "ModuleNotFoundError"}.intersection(code.co_names):
        return []
    return [name for level, (kind, name) in zip(loaded, loaded[2:], strict=False)
            if kind == IMPORT and level == (CONSTANT, 0)]


def replacement(module: str) -> str:
    """Returns what to use in place of a package with machine code, or ""."""
    advice: dict[str, str] = getattr(sys.modules.get("_foreign"), "advice", {})
    return advice.get(module.partition(".")[0], "")


def missing(module: str) -> tuple[str, Remedy] | None:
    """Returns why an import cannot work, and the remedy."""
    package = module.partition(".")[0]
    if package in _library.absent:
        return _library.absent[package], ELSEWHERE
    if package not in sys.modules and package not in sys.stdlib_module_names and not _packages.exists(package):
        return f"ModuleNotFoundError: No module named '{package}'", {"missing_module": package}
    if instead := replacement(package):
        return "it has machine code", "use " + instead
    return None


class Graph:
    def __init__(self, refused: list[str]) -> None:
        self.refused = set(refused)  # of Celery
        self.methods = unique_methods()
        self.read: dict[FunctionType, list[FunctionType | Obstacle]] = {}
        self.makes_requests = False
        self.sends_mail = False

    def obstacles(self, task: FunctionType) -> Iterator[Obstacle]:
        waiting, seen = [task], {task}
        for function in waiting:
            if function not in self.read:
                self.read[function] = [use for code in with_inner(function.__code__) if is_own(code.co_filename)
                                       for use in self.uses(code, function.__globals__)]
            for use in self.read[function]:
                if isinstance(use, tuple):
                    yield use
                elif use not in seen:
                    seen.add(use)
                    waiting.append(use)

    def uses(self, code: CodeType, scope: dict[str, Any]) -> Iterator[FunctionType | Obstacle]:
        where = f"{code.co_filename}:{code.co_firstlineno}"
        loaded = list(words(code))
        local: dict[str, Any] = dict.fromkeys(code.co_varnames)
        for module in late_imports(code, loaded):
            if problem := missing(module):
                yield where, f"{code.co_qualname} imports {module}: {problem[0]}", problem[1]
            for name in code.co_names:  # from module import name
                if name in local and local[name] is None:
                    local[name] = member(sys.modules.get(module), name)
            local[module] = sys.modules.get(module, ModuleType(module))
        for name, value in self.values(loaded, scope | local):
            self.makes_requests |= name.partition(".")[0] in HTTP or name.startswith("urllib.request.")
            self.sends_mail |= name.startswith(("django.core.mail.", "smtplib."))
            if lack := self.lack(name, value):
                yield where, f"{code.co_qualname} uses {lack[0]}", lack[1]
            elif function := unwrap(value) or unwrap(member(value, "__init__")):
                yield function

    def values(self, loaded: list[tuple[int, Any]], scope: dict[str, Any]) -> Iterator[tuple[str, Any]]:
        """Yields what the names and their attributes stand for, each after its full name."""
        value = None
        for kind, name in loaded:
            if kind == NAME:
                value = scope.get(name)
                yield full_name(value), value
            elif kind == ATTRIBUTE:
                owner = full_name(value)
                value = member(value, name)
                yield f"{owner}.{name}", self.methods.get(name) if value is None else value
            else:
                value = None

    def lack(self, name: str, value: Any) -> tuple[str, str] | None:
        if type(value) is Absent and value.why != SKIPPED:
            module = value.__name__.rpartition(".")[0]
            if module in _names.MODULES:
                return f"{value.__name__}, which is not available: {value.why}", ELSEWHERE
            if instead := replacement(module) or value.why.partition("; use ")[2].partition(" (")[0]:
                return f"{module}, which needs machine code", "use " + instead
            return f"{module}, which is not available: {value.why}", ELSEWHERE
        if name in PROCESSES:
            return f"{name}, but a handler cannot start processes", ELSEWHERE
        if type(value) is FunctionType and "absent" in vars(value):
            return vars(value)["absent"], ELSEWHERE
        last = name.rpartition(".")[2].lstrip("_")
        if name.startswith(("celery.", "_celery.")) and last in self.refused:
            return f"Celery's {last}, which is refused", ELSEWHERE
        return None

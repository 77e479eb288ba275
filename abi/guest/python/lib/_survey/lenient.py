"""Lets the start go on after an error, so that one build finds all of them. The rest of the author's file then runs one
statement at a time. What a failed statement would have defined becomes a stand-in, and errors from its
use are left out."""

import ast
import os
import re
import sys
from collections.abc import Callable
from dis import Bytecode
from functools import cache
from types import FrameType, ModuleType
from typing import Any

import _absent
import _environ
import guesthand
from _importer import Importer
from guesthand import _run, _unfinished

from .failure import facts
from .found import add, found, obstacle

SKIPPED = "an earlier statement has failed"

# Values for missing variables, by a pattern for the name. The start has no network.
PLACEHOLDERS = {
    "(DATABASE|DB|POSTGRES).*(URL|URI|DSN)": "postgres://main/app",
    "(REDIS|CACHE|BROKER).*(URL|URI)|RESULT_BACKEND": "redis://placeholder.invalid:6379",
    "URL|URI": "https://placeholder.invalid",
    "HOST|DOMAIN": "placeholder.invalid",
    "": "1",
}

real_exec, real_get = Importer.exec_module, _environ.Variables.__getitem__
unset: dict[str, None] = {}  # the variables that were looked for, the latest last


@cache
def source(file: str) -> bytes:
    return guesthand.section("source." + file) or b""


def get_variable(self: Any, name: bytes) -> bytes:
    try:
        return real_get(self, name)
    except KeyError:
        text = os.fsdecode(name)
        unset.pop(text, None)
        unset[text] = None
        if text != "DJANGO_SETTINGS_MODULE" and name in source(_unfinished.origin()[0].rpartition(":")[0]):
            add("optional", text)
        raise


def own_lines(error: BaseException) -> list[tuple[str, int]]:
    return [(code.co_filename, line) for code, line in _run.frames(error) if source(code.co_filename)]


def blamed(error: BaseException, text: str) -> list[str]:
    """Returns the missing variables that an error names. If it complains of None, its line of code counts too."""
    if isinstance(error, (ImportError, NameError, OSError)):
        return []
    if "None" in text:
        for file, line in own_lines(error)[-1:]:
            text += " " + source(file).splitlines()[line - 1].decode(errors="replace")
    words = set(re.findall(r"\w+", text))
    return [name for name in unset if name in words and name != "DJANGO_SETTINGS_MODULE"]


def imports_placeholder(error: BaseException) -> bool:
    """Reports whether the start has used the placeholder for a missing variable in the name of a module."""
    name = error.name if isinstance(error, ModuleNotFoundError) else None
    values = {os.environ.get(variable, "").partition(".")[0] for variable in found["required"]} - {""}
    return any(part in values or part.rpartition("_")[2] in values for part in (name or "").split("."))


def note(error: BaseException) -> bool:
    """Records an error. It reports whether a new placeholder makes another try worthwhile."""
    errors = _run.chain(error)
    text = ": ".join(map(_run.said, errors))
    if any(isinstance(e, MemoryError) for e in errors):
        raise error
    if SKIPPED in text or "'Absent'" in text or any(map(imports_placeholder, errors)):
        return False
    where = "".join(f"{file}:{line}" for file, line in own_lines(error)[-1:])
    names = blamed(error, text)
    if not names:
        obstacle(where, text, facts(errors))
    # An error that names several may offer a choice. If it needs them all, it comes again.
    new = sorted((name for name in names if name not in found["required"]), key=text.find)[:1]
    for name in new:
        add("required", name)
        obstacle(where, f"the start needs the variable {name}",
                 "set it in the handler's config, or in its secrets with secrets_at_start = true")
        os.environ[name] = next(value for pattern, value in PLACEHOLDERS.items() if re.search(pattern, name))
    return bool(new)


def attempt(step: Callable[..., object], *args: object) -> bool:
    """Reports whether the step has succeeded."""
    while True:
        try:
            step(*args)
            return True
        except (Exception, SystemExit) as e:
            if not note(e):
                return False


def is_expected() -> bool:
    """Reports whether one of the author's files imports inside `try`."""
    frame: FrameType | None = sys._getframe()
    while frame:
        if _unfinished.is_own(frame.f_code.co_filename):
            code: Any = Bytecode(frame.f_code)
            if any(entry.start <= frame.f_lasti < entry.end for entry in code.exception_entries):
                return True
        frame = frame.f_back
    return False


def exec_module(self: Any, module: ModuleType) -> None:
    try:
        real_exec(self, module)
        return
    except (Exception, SystemExit) as e:
        top = [(code.co_filename, line) for code, line in _run.frames(e) if code.co_name == "<module>"]
        if not top or not source(top[0][0]) or is_expected():
            raise
        again = note(e)
    run_rest(vars(module), *top[0], again)


def run_rest(scope: dict[str, Any], file: str, line: int, again: bool) -> None:
    """Goes on after the statement that has failed in this line, or with `again` at it."""
    body = ast.parse(source(file), file).body
    futures = [s for s in body if isinstance(s, ast.ImportFrom) and s.module == "__future__"]
    rest = [s for s in body if (s.end_lineno or s.lineno) >= line]
    if not again and not isinstance(rest[0], ast.Import):
        skip(rest.pop(0), scope)
    for statement in rest:
        for part in split(statement):
            if not attempt(exec, compile(ast.Module([*futures, part], []), file, "exec"), scope):
                skip(part, scope)


def split(statement: ast.stmt) -> list[ast.stmt]:
    if isinstance(statement, ast.Import):
        return [ast.copy_location(ast.Import([name]), statement) for name in statement.names]
    return [statement]


def skip(node: ast.AST, scope: dict[str, Any]) -> None:
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
        name = node.name
    elif isinstance(node, ast.alias):
        name = node.asname or node.name.partition(".")[0]
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        name = node.id
    else:
        for child in ast.iter_child_nodes(node):
            skip(child, scope)
        return
    scope.setdefault(name, _absent.Absent(name, (Exception,), {"why": SKIPPED}))


def install() -> None:
    Importer.exec_module = exec_module
    variables: Any = _environ.Variables
    variables.__getitem__ = get_variable

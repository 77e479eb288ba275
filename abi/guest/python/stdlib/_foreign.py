"""Installed packages whose machine code a handler cannot run. Applications import many that a job never calls.

Such a package first gets the chance to take its way in pure Python, and so does each importer that has a `try`. If
nobody has one, the importer gets a module in which each use is an error."""

import importlib.util
import sys
from collections.abc import Iterator
from dis import opmap
from types import FrameType, ModuleType
from typing import Any, NoReturn

import _absent
import _guesthand as host
import _importer
from _refusals import failed_import, is_in_try, is_machinery
from guesthand import _unfinished

found = __import__("_machine_code")  # build writes it
advice: dict[str, str] = found.advice  # by package
installed: list[str] = found.installed  # all packages that are not the author's

# They import an application's parts by name, and their `try` only serves a better error.
LOADERS = "django", "celery", "_adapters", "_main", "_entry"

# Packages whose __init__.py imports machine code, with the modules that load without it. They stay out of sys.modules,
# so that a later import inside `try` still fails.
pure_parts: dict[str, dict[str, ModuleType]] = {}
retried: set[str] = set()  # the packages that pure_part is importing

real_find_spec = importlib.util.find_spec


def unavailable(why: str, name: str | None) -> ModuleNotFoundError:
    error = ModuleNotFoundError(why, name=name)
    vars(error)["absent"] = why
    return error


def machine_code(name: str, reason: str) -> NoReturn:
    # With a name, `from package import name` would replace the error with one that lacks the reason.
    raise unavailable(reason or describe(name), None)


def describe(name: str) -> str:
    instead = advice.get(name.partition(".")[0])
    return (f"{name} is compiled for another processor, and guesthand has no build of it for handlers"
            + (f"; use {instead}" if instead else ""))


def cause(name: str, error: Exception) -> str | None:
    """Returns why an import failed, if machine code is to blame."""
    link: BaseException | None = error
    while link is not None:
        if why := vars(link).get("absent"):
            return str(why)
        link = link.__context__
    # Some look at the platform, or for the file, before they import it.
    instead = advice.get(name.partition(".")[0])
    kinds = (NotImplementedError, OSError, ImportError) if instead else (NotImplementedError, OSError)
    if instead is not None and type(error) in kinds:
        return f"{describe(name)} ({error})"
    return None


def importers(frame: FrameType) -> Iterator[FrameType]:
    """Yields the frames that wait for an import, the nearest first."""
    while caller := frame.f_back:
        if is_machinery(frame) and not is_machinery(caller):
            yield caller
        frame = caller


def is_statement(frame: FrameType) -> bool:
    return frame.f_code.co_code[frame.f_lasti] == opmap["IMPORT_NAME"]


def has_another_way(frame: FrameType) -> bool:
    if _absent.package(frame) in LOADERS and not is_statement(frame):
        return False
    return is_in_try(frame)


def is_for_a_child(load: FrameType) -> bool:
    """Reports whether a package is imported only on the way to a module in it."""
    frame = load.f_back
    while frame and is_machinery(frame) and frame.f_code is not load.f_code:
        frame = frame.f_back
    return frame is not None and frame.f_code is load.f_code


def stand_in(name: str, error: Exception) -> ModuleType | None:
    """Returns what takes the place of a module whose import has failed. With None, the error stands."""
    load, package = sys._getframe(1), name.partition(".")[0]
    why = package in installed and cause(name, error)
    if not why or is_for_a_child(load):
        return None
    waiting = list(importers(load))
    if package in retried:
        return leaf(name, why) if is_compiled(name) and not has_another_way(waiting[0]) else None
    if not waiting or _absent.package(waiting[0]) == package:
        return None
    # What is imported by name, such as an app or a plug-in, is wanted for what its import does.
    if not is_statement(waiting[0]) or any(map(has_another_way, waiting)):
        if _unfinished.is_own(file := waiting[0].f_code.co_filename):
            host.log(4, f"{file} cannot import {name}: {why}")
        catcher = next(filter(has_another_way, waiting), waiting[0])
        if is_in_try(catcher) and (catcher is waiting[0] or _unfinished.is_own(file)):
            declare_lacking(name, catcher)
        raise failed_import(unavailable(why, name), load) from None
    if module := pure_part(name):
        return module
    if package not in advice:
        host.log(4, f"{name} was not imported for {waiting[0].f_code.co_filename}, and fails when it is used: {why}")
    return leaf(name, why)


def declare_lacking(name: str, frame: FrameType) -> None:
    """Tells the host that the author's code goes on without a package, and so perhaps without a part of its work."""
    if _unfinished.is_own(file := frame.f_code.co_filename):
        fact = {"kind": "lacks", "name": name.partition(".")[0], "note": file}
        host.call_start("run_describe", "", __import__("json").dumps(fact), 0)  # an older host refuses it


def leaf(name: str, why: str) -> ModuleType:
    show_in_parent(name, why)
    return _absent.module(name, why)


def is_compiled(name: str) -> bool:
    section = host.attribute("section.py." + name)
    return isinstance(section, bytes) and bool(section[0] & _importer.COMPILED)


def pure_part(name: str) -> ModuleType | None:
    """Imports a module again, with stand-ins for only the machine code of its package. That is of no use for a package
    with advice, which is known to need its machine code."""
    package = name.partition(".")[0]
    if advice.get(package) != "" or package in sys.modules:
        return None
    kept = pure_parts.setdefault(package, {})
    if name == package:
        return kept.get(name)
    before = set(sys.modules)
    sys.modules.update(kept)
    retried.add(package)
    try:
        return importlib.import_module(name)
    except MemoryError:
        raise
    except Exception:  # the caller reports the first error
        return None
    finally:
        retried.remove(package)
        for part in sys.modules.keys() - before:
            if part.partition(".")[0] == package:
                kept[part] = sys.modules.pop(part)


def show_in_parent(name: str, why: str) -> None:
    """`from package import module` looks for it in the package."""
    parent, _, child = name.rpartition(".")
    if parent in sys.modules:
        setattr(sys.modules[parent], child, _absent.module(name, why))
    elif parent:
        show_in_parent(parent, why)


def find_spec(name: str, package: str | None = None) -> Any:
    """Who asks whether a package is there wants to know whether it works."""
    try:
        spec = real_find_spec(name, package)
        if spec and name in advice:
            __import__(name)
    except ModuleNotFoundError as e:
        if "absent" not in vars(e):
            raise
        declare_lacking(name, sys._getframe(1))
        return None
    return spec


def install() -> None:
    _importer.foreign = machine_code
    importlib.util.find_spec = find_spec

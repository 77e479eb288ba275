"""A handler does not see the machine's disk outside its folders, so each file there looks absent. A job that collects
such files would do nothing, and succeed. So to change them is an error, and to look for them a warning."""

import errno
import os
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any, NoReturn

import _folders
import _guesthand as host
from guesthand import Message, _unfinished

MAX_WARNINGS = 10  # in one run
ADVICE = ("a handler sees its module's files and /tmp, not the machine's disk: grant a folder with the key folders, "
          "or add files with build --include")

# Where packages look for the system's settings. They do without them.
SYSTEM = {".aws", "Modules", "bin", "dev", "etc", "lib", "lib64", "proc", "run", "sbin", "sys", "usr"}

# The modules that use a path for their caller, by the beginning of their names.
go_betweens = ["_disk.", "_files.", "os.", "genericpath.", "posixpath.", "pathlib.", "glob.", "shutil."]

warned: set[str] = set()  # places
known_absent: set[str] = set()  # the folders that the project itself lacks, with a slash at the end


def is_outside(path: str) -> bool:
    return not (path + "/").startswith("/tmp/") and not _folders.has(path)


def in_module(folder: str) -> bool:
    return isinstance(host.attribute(os.fsencode("section.folder." + folder)), bytes)


def expect_absence(folder: str) -> None:
    """Takes a folder that build would have put into the module if the project had it."""
    folder = "/" + os.path.normpath(folder).lstrip("/")
    if in_module(os.path.dirname(folder)):
        known_absent.add(folder + "/")


def by_author() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame and f"{frame.f_globals.get('__name__')}.".startswith(tuple(go_betweens)):
        if frame.f_code.co_name == "realpath":  # it only looks for links
            return False
        frame = frame.f_back
    return frame is not None and _unfinished.is_own(frame.f_code.co_filename)


def warn(text: str) -> None:
    place = _unfinished.origin()[0]
    if place not in warned and len(warned) < MAX_WARNINGS:
        warned.add(place)
        _unfinished.at_end(warn, warned.clear)
        host.log(_unfinished.WARN, f"{text}{place and ' at ' + place}: {ADVICE}")


def missed(path: str | None) -> None:
    """Takes a path that the module lacks. Packages often try several places in it, as for templates."""
    if not path or not Message._current or not is_outside(path) or in_module(path) or _folders.is_above(path):
        return
    top, _, rest = path[1:].partition("/")
    probe = not rest or top in SYSTEM or in_module("/" + top) or path.endswith(".py")  # tracebacks look for sources
    if not (probe or path.startswith(tuple(known_absent))) or by_author():
        warn(f"{path!r} was not found")


def refuse(verb: str, path: str, fatal: bool) -> NoReturn:
    """If it is fatal, a job for another worker does not succeed by catching the error."""
    text = f"cannot {verb} {path!r}"
    if Message._current and (not fatal or host.call_start("run_refused", "limit", f"{text}: {ADVICE}", 0) < 0):
        warn(text)
    raise OSError(errno.EROFS, "Read-only file system, a handler can write only in /tmp and in folders.write", path)


def guard(verb: str, real: Callable[..., None], find: Callable[..., str | None]) -> Callable[..., None]:
    """Wraps a function that takes a file away. Callers take its FileNotFoundError for a success."""
    def guarded(*args: Any, **named: Any) -> None:
        given = args[0] if args else named.get("path", named.get("src"))
        path = find(given, named.get("dir_fd", named.get("src_dir_fd")))
        if path and Message._current and is_outside(path):
            refuse(verb, path, fatal=True)
        real(*args, **named)

    return staticmethod(guarded)  # it must not become a method if a class keeps it

"""The folders of the machine that the handler was granted. The host serves their files, as it does those of /tmp."""

import io
import os
from _weakrefset import WeakSet
from typing import Any

import _guesthand as host
from guesthand import Message, _run, _unfinished

real_open = open

# Whether each may be written, by its path with a slash at the end. Inner folders come first.
granted: dict[str, bool] = {}
prefixes: tuple[str, ...] = ()

buffered: WeakSet[Any] = WeakSet()  # the files that are open for writing


def load() -> None:
    """Runs in the handler's own part of the start."""
    global prefixes
    lines = host.attribute("folders")
    for line in os.fsdecode(lines).split("\n") if isinstance(lines, bytes) else ():
        granted[line.partition(" ")[2] + "/"] = line.startswith("write")
    prefixes = tuple(granted)


def has(path: str | None) -> bool:
    return bool(prefixes and path) and f"{path}/".startswith(prefixes)


def is_above(path: str) -> bool:
    return any(folder.startswith(path + "/") for folder in prefixes)


def is_read_only(path: str | None) -> bool:
    return not next((granted[folder] for folder in prefixes if f"{path}/".startswith(folder)), True)


def open_to_write(file: Any, mode: str, buffering: int, encoding: str | None, errors: str | None, newline: str | None,
                  *rest: Any) -> Any:
    if Message._current:
        opened = real_open(file, mode, buffering, encoding, errors, newline, *rest)
        buffered.add(opened)
        _run.background = True
        return opened
    # A buffer would be part of the image, so each message would write its content again.
    raw: Any = real_open(file, mode.replace("t", "").replace("b", "") + "b", 0, None, None, None, *rest)
    if "b" in mode:
        return raw
    text = io.TextIOWrapper(raw, encoding, errors, newline, write_through=True)
    vars(text)["mode"] = mode
    return text


def flush() -> None:
    """Python does this at its exit, which a handler never reaches."""
    for file in list(buffered):
        try:
            file.flush()
        except ValueError:  # it is closed or detached
            buffered.discard(file)
        except OSError as e:
            _unfinished.failed(f"writing {file.name}", "", e, fatal=True)

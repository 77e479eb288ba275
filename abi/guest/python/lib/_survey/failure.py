"""Describes an exception as data, so that `guesthand build` need not read its text."""

import errno
import sys
from typing import Any

import _library
from guesthand import _run


def facts(errors: list[BaseException]) -> dict[str, Any]:
    """Takes an error and its causes. The result is the type `exception` in host/internal/build/python."""
    files = [e for e in errors if isinstance(e, OSError)]
    modules = [e.name for e in errors if type(e) is ModuleNotFoundError and not is_unavailable(e)]
    read_only = any(e.errno == errno.EROFS for e in files)
    return {
        "missing_module": next((name for name in modules if name and name != "_sqlite3"), ""),
        "missing_file": next((str(e.filename) for e in files if isinstance(e, FileNotFoundError) and e.filename), ""),
        "read_only": read_only,
        "file_system": read_only or any(isinstance(e, (FileNotFoundError, PermissionError)) for e in files),
        "unavailable": any(map(is_unavailable, errors)),
        "mistake": any(map(is_mistake, errors)),
        "invalid_value": any(isinstance(e, ValueError) for e in errors),
    }


def raised_in(error: BaseException) -> tuple[str, str]:
    """Returns the file and the function that have raised an error."""
    places = [(code.co_filename, code.co_name) for code, _ in _run.frames(error)]
    return places[-1] if places else ("", "")


def is_unavailable(error: BaseException) -> bool:
    """Reports whether the script has asked for something that no handler has."""
    if "absent" in vars(error) or "refusal" in vars(error) or raised_in(error) == ("/_refusals.py", "refuse_process"):
        return True
    if not isinstance(error, ModuleNotFoundError) or error.name == "_sqlite3":
        return False
    return error.name in sys.stdlib_module_names or error.name in _library.removed


def is_mistake(error: BaseException) -> bool:
    """Reports whether no setting can prevent an error. The SDK raises a plain Exception if it finds no handler."""
    if type(error) is Exception:
        return raised_in(error)[0] in ("/_main.py", "/_adapters.py")
    return type(error) in (ModuleNotFoundError, ImportError, NameError)

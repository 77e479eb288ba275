"""The one place that tells the host when a script has used something that no handler has. Jobs often catch the error
and go on, and a job for another worker must not succeed that way. The rule:

- The absence of a package's own work always counts, except while a module is being imported: see `counted`.
- The absence of a part of the operating system counts if its error reaches the author's code: see `watched`. A package
  that catches the error itself was only probing.
- A failed import counts if a function of the author catches it without naming ImportError: see `failed_import`."""

import errno
import sys
from types import CodeType, FrameType
from typing import Any, NoReturn, TypeVar

import _guesthand as host
from guesthand import Message, _unfinished

# They only ask a program about the machine, and do without the answer.
PROBES = {"platform", "uuid", "ctypes.util", "sentry_sdk.utils"}
IMPORTERS = "importlib", "_frozen_importlib", "_importer", "_library", "_packages", "_survey", "_celery"
LOCKERS = {"_fcntl", "_linux", "_refusals", "contextlib", "fasteners", "filelock", "lockfile", "portalocker", "zc"}
TOOL = 4  # an id of sys.monitoring that Python reserves for nobody
MAX_CHAIN = 16  # errors that were raised while handling one another

monitoring: Any = vars(sys)["monitoring"]
E = TypeVar("E", bound=BaseException)


def package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def is_machinery(frame: FrameType) -> bool:
    return package(frame) in IMPORTERS or package(frame).startswith("_patch_")


def is_importing() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame and package(frame) != "_importer":
        frame = frame.f_back
    return frame is not None


def is_in_try(frame: FrameType) -> bool:
    from dis import Bytecode, opmap  # most runs never need it
    code: Any = Bytecode(frame.f_code)
    # A coroutine also has an entry for its whole body, which catches nothing.
    return any(entry.start <= frame.f_lasti < entry.end and frame.f_code.co_code[entry.target] == opmap["PUSH_EXC_INFO"]
               for entry in code.exception_entries)


def is_probe() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame and frame.f_globals.get("__name__") not in PROBES:
        if _unfinished.is_own(frame.f_code.co_filename):
            return False
        frame = frame.f_back
    return frame is not None


def report(text: str, counts: bool = True) -> None:
    """A refusal that does not count is a warning in the log and in `guesthand status`."""
    place = _unfinished.origin()[0]
    host.call_start("run_refused", "limit" if counts else "address", text + (place and f" (at {place})"), 0)


def text_of(error: BaseException) -> str:
    return getattr(error, "strerror", None) or str(error)


def counted(error: E) -> E:
    """Reports the error of a refusal, and returns it for `raise`."""
    if not is_importing():
        report(text_of(error))
    return error


def watched(error: E) -> E:
    """Returns the error for `raise`. It is reported when it, or an error that it causes, reaches the author's code."""
    vars(error)["refusal"] = text_of(error)
    if Message._current and monitoring.get_tool(TOOL) in (None, __name__):
        if monitoring.get_tool(TOOL) is None:
            monitoring.use_tool_id(TOOL, __name__)
            monitoring.register_callback(TOOL, monitoring.events.RAISE, on_raise)
        monitoring.set_events(TOOL, monitoring.events.RAISE)
        _unfinished.at_end(watched, lambda: monitoring.set_events(TOOL, 0))
    return error


def on_raise(code: CodeType, offset: int, error: BaseException | None) -> None:
    """Python calls it for each frame that an error enters."""
    if not _unfinished.is_own(code.co_filename):
        return
    for _ in range(MAX_CHAIN):
        if error is None:
            return
        if text := vars(error).pop("refusal", None):
            report(text)
        error = error.__cause__ or error.__context__


def failed_import(error: ImportError, frame: FrameType | None) -> ImportError:
    """Returns the error for `raise`. frame is the importer's."""
    while frame and (is_machinery(frame) or not is_in_try(frame)):
        frame = frame.f_back
    if frame and _unfinished.is_own(frame.f_code.co_filename):
        code = frame.f_code
        if code.co_name != "<module>" and {"ImportError", "ModuleNotFoundError"}.isdisjoint(code.co_names):
            report(f"{error}; catch ImportError if the job can do without it")
    return error


def refuse_process(counts: bool, advice: str) -> NoReturn:
    error = OSError(errno.ENOTSUP, "a handler cannot start processes; " + advice)
    if not is_probe():
        report(text_of(error), counts=False)
    raise watched(error) if counts else error


def process(*args: object, **named: object) -> NoReturn:
    refuse_process(True, "use a package or a service in place of the program")


def worker_process(*args: object, **named: object) -> NoReturn:
    """It is only a warning. Pools also fail on Lambda and in Celery's workers, so jobs then do the work themselves."""
    refuse_process(False, "use a ThreadPoolExecutor, or send a message for each part")


def other_socket(*args: object, **named: object) -> NoReturn:
    error = OSError(errno.EPROTONOSUPPORT, "a handler has only TCP, and neither UDP nor Unix sockets")
    report(text_of(error), counts=False)
    raise watched(error)


def link(*args: object, **named: object) -> NoReturn:
    raise watched(OSError(errno.ENOTSUP, "a handler can make no links"))


def duplicate(fd: int) -> NoReturn:
    raise watched(OSError(errno.ENOTSUP, "a handler cannot duplicate a descriptor"))


def left_out(why: str) -> NoReturn:
    """Is the code of a module that build has left out. Importers would take an ImportError for its absence."""
    host.call_start("run_refused", "fatal", why, 0)
    raise RuntimeError(why)


def is_authors_lock() -> bool:
    """Reports whether the author's code deals with a lock itself, or through a package that has no other purpose."""
    frame: FrameType | None = sys._getframe()
    while frame and package(frame) in LOCKERS:
        frame = frame.f_back
    return frame is not None and _unfinished.is_own(frame.f_code.co_filename)


def unshared_lock() -> None:
    """Other packages lock a file in /tmp to protect that file, which no other run sees."""
    if is_authors_lock():
        report("a lock in /tmp keeps out no other run, because each has its own /tmp; put the file in folders.write")


def unknown_process(caller: FrameType) -> None:
    """A package for locks then waits for the lock, and fails by itself if it does not get it."""
    report("a handler cannot tell whether a process lives, so os.kill takes each for alive",
           counts=_unfinished.is_own(caller.f_code.co_filename))


def adapt_subprocess(subprocess: Any) -> None:
    subprocess.Popen.__init__ = process

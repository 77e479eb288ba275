"""Refuses processes and datagrams. The host hears of it, because jobs often catch the error and go on."""

import errno
import sys
from types import FrameType
from typing import Any, NoReturn

import _guesthand as host
from guesthand import _unfinished

# They only ask a program about the machine, and do without the answer.
PROBES = {"platform", "uuid", "ctypes.util", "sentry_sdk.utils"}


def is_probe() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame and frame.f_globals.get("__name__") not in PROBES:
        if _unfinished.is_own(frame.f_code.co_filename):
            return False
        frame = frame.f_back
    return frame is not None


def refuse_process(kind: str, advice: str) -> NoReturn:
    text = "a handler cannot start processes; " + advice
    place = _unfinished.origin()[0]
    if not is_probe():
        host.call_start("run_refused", kind, text + (place and f" (at {place})"), 0)
    raise OSError(errno.ENOTSUP, text)


def process(*args: object, **named: object) -> NoReturn:
    """A package may have another way, so only the author's own call keeps a moved job from succeeding."""
    _, direct = _unfinished.origin()
    refuse_process("limit" if direct else "address", "use a package or a service in place of the program")


def worker_process(*args: object, **named: object) -> NoReturn:
    """It is only a warning. Pools also fail on Lambda and in Celery's workers, so jobs then do the work themselves."""
    refuse_process("address", "use a ThreadPoolExecutor, or send a message for each part")


def other_socket(*args: object, **named: object) -> NoReturn:
    """It is only a warning, because a datagram may get lost anywhere."""
    text = "a handler has only TCP, and neither UDP nor Unix sockets"
    place = _unfinished.origin()[0]
    host.call_start("run_refused", "address", text + (place and f" (at {place})"), 0)
    raise OSError(errno.EPROTONOSUPPORT, text)


def adapt_subprocess(subprocess: Any) -> None:
    subprocess.Popen.__init__ = process

"""An application's settings often make folders and open log files, where a handler cannot write. During the start both
succeed. The lines of such a log go to the host's log. Any other use of such a folder fails, as for a missing one."""

import os
from typing import Any

import _disk
import _files
import _guesthand as host
import _modes
from _importer import adapt
from guesthand import Message, _unfinished

folders: dict[str, str] = {}  # the place that has made each
logs: set[str] = set()

real_stat = os.stat


def is_pretended(path: str | None) -> bool:
    return bool(path and not Message._current and _disk.is_outside(path))


def mkdir(path: Any, mode: int = 0o777, *, dir_fd: int | None = None) -> None:
    folder = _files.find(path, dir_fd)
    if is_pretended(folder):
        folders.setdefault(folder, _unfinished.origin()[0])
        vars(os)["stat"] = stat
    else:
        _modes.mkdir(path, mode, dir_fd=dir_fd)


def stat(path: Any, **named: Any) -> os.stat_result:
    made = not Message._current and _files.find(path, named.get("dir_fd")) in folders
    return real_stat("/" if made else path, **named)


def redirect(handler: Any, target: str, to_host: Any) -> None:
    handler.emit = to_host.emit.__get__(handler)  # a subclass then neither opens nor rotates its file
    if target not in logs:
        logs.add(target)
        host.log(_unfinished.WARN, f"the handler cannot write to {target}, so those lines go to the host's log")


def adapt_logging(logging: Any, to_host: Any) -> None:
    """to_host is the class of the handler that writes to the host's log."""
    real = logging.FileHandler.__init__

    def init(self: Any, filename: Any, mode: str = "a", encoding: str | None = None, delay: bool = False,
             errors: str | None = None) -> None:
        path = _files.find(filename)
        redirected = is_pretended(path) and path != os.devnull
        real(self, filename, mode, encoding, delay or redirected, errors)
        if redirected:
            redirect(self, path, to_host)

    logging.FileHandler.__init__ = init
    adapt["logging.handlers"] = lambda handlers: adapt_syslog(handlers, to_host)


def adapt_syslog(handlers: Any, to_host: Any) -> None:
    real = handlers.SysLogHandler.createSocket

    def connect(self: Any) -> None:
        if self.socktype == handlers.socket.SOCK_STREAM and not isinstance(self.address, str):
            real(self)
        else:
            redirect(self, "syslog", to_host)

    handlers.SysLogHandler.createSocket = connect


vars(os)["mkdir"] = mkdir

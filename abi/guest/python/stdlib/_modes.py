"""The permissions of files, which WASI lacks. abi/ABI.md describes the host's call "file"."""

import errno
import os
from collections.abc import Callable
from typing import Any

import _folders
import _guesthand as host

OLDER_HOST, FIRST_ERRNO = -5, -100
ROOT = 3  # the descriptor of /
TMP_DEVICE = 1
USER = 1000  # the id of the handler's user and group, who own every file
READABLE_BY_ALL = 0o044

real_open, real_mkdir, real_fstat, real_entry_stat = os.open, os.mkdir, os.fstat, os.DirEntry.stat


def control(request: str, file: Any = 0, dir_fd: int | None = None) -> int:
    """Returns the host's result for a request about a path or a descriptor."""
    path = b""
    if not isinstance(file, int):
        path = os.fsencode(file)
        if path and dir_fd is None and not path.startswith(b"/"):
            path = os.getcwdb() + b"/" + path
        file = ROOT if dir_fd is None else dir_fd
    result: int = host.call_start("file", path, request, file)
    return result


def error_of(result: int, *path: Any) -> OSError:
    return OSError(FIRST_ERRNO - result, os.strerror(FIRST_ERRNO - result), *path)


def with_mode(status: os.stat_result, file: Any, dir_fd: int | None = None,
              follow_symlinks: bool = True) -> os.stat_result:
    """Adds the permissions and the owner to what WASI has said about a file."""
    bits = control("mode 1" if follow_symlinks else "mode 0", file, dir_fd)
    if bits < 0:  # an older host, a stream, a file of the module, or a file that has just been removed
        bits = 0o755 if status.st_mode & 0o170000 == 0o40000 else 0o644
    reduced: Any = status.__reduce__()
    fields, more = reduced[1]
    result: Any = os.stat_result
    return result((fields[0] | bits, *fields[1:4], USER, USER, *fields[6:]), more)  # type: ignore[no-any-return]


def fstat(fd: int) -> os.stat_result:
    return with_mode(real_fstat(fd), fd)


def entry_stat(entry: os.DirEntry[Any], *, follow_symlinks: bool = True) -> os.stat_result:
    return with_mode(real_entry_stat(entry, follow_symlinks=follow_symlinks), entry.path, None, follow_symlinks)


def check_older_host(file: Any, dir_fd: int | None, mode: int) -> None:
    """An older host ignores modes. That must not make a private file in a granted folder public."""
    if not _folders.granted or mode & READABLE_BY_ALL == READABLE_BY_ALL:
        return
    fd = file if isinstance(file, int) else dir_fd
    if _folders.has(os.path.abspath(os.fsdecode(file))) if fd is None else real_fstat(fd).st_dev != TMP_DEVICE:
        import _refusals
        raise _refusals.counted(OSError(errno.ENOTSUP, "this host cannot make a private file; upgrade the host"))


def create(make: Callable[..., Any], path: Any, mode: int, dir_fd: int | None, *args: int) -> Any:
    """Gives a mode to the file or folder that `make` makes, from its first moment on."""
    path = os.fspath(path)
    if control(f"create {mode & 0o7777}") == OLDER_HOST:
        check_older_host(path, dir_fd, mode)
    try:
        return make(path, *args, dir_fd=dir_fd)
    finally:
        control("create -1")  # in case the call has not reached the host


def open_descriptor(path: Any, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> Any:
    if flags & os.O_CREAT:
        return create(real_open, path, mode, dir_fd, flags)
    return real_open(path, flags, dir_fd=dir_fd)


def mkdir(path: Any, mode: int = 0o777, *, dir_fd: int | None = None) -> None:
    create(real_mkdir, path, mode, dir_fd)


def chmod(path: Any, mode: int, *, dir_fd: int | None = None, follow_symlinks: bool = True) -> None:
    status = os.stat(path, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
    if status.st_mode & 0o170000 == 0o120000:
        raise NotImplementedError("chmod: follow_symlinks unavailable on this platform")  # as on Linux
    result = control(f"chmod {mode & 0o7777}", path, dir_fd)
    if result == OLDER_HOST:
        check_older_host(path, dir_fd, mode)
    elif result < 0:
        raise error_of(result, path)


def fchmod(fd: int, mode: int) -> None:
    chmod(fd, mode)


def umask(mask: int, /) -> int:
    old = control(f"umask {mask & 0o777}")
    if old != OLDER_HOST:
        return old
    for folder, writable in _folders.granted.items():
        if writable:
            check_older_host(folder, None, ~mask)
    return 0o022


# Like the built-in functions, they must not become methods if a class keeps them.
vars(os).update(open=staticmethod(open_descriptor), fstat=staticmethod(fstat), chmod=staticmethod(chmod),
                fchmod=staticmethod(fchmod), umask=staticmethod(umask))
os.DirEntry.stat = entry_stat  # type: ignore[method-assign, assignment]

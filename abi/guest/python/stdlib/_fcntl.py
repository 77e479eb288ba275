"""Takes the place of the module fcntl. In a granted folder, the host takes the system's locks, which other processes
honour. The constants are those of Linux."""

import errno
import os
import struct
import time
from typing import Any

import _modes
import _refusals

LOCK_SH, LOCK_EX, LOCK_NB, LOCK_UN = 1, 2, 4, 8
F_GETFD, F_SETFD, F_GETFL, F_SETFL, F_GETLK, F_SETLK, F_SETLKW = 1, 2, 3, 4, 5, 6, 7
F_RDLCK, F_WRLCK, F_UNLCK = 0, 1, 2
FD_CLOEXEC = 1

_UNLOCKED, _SHARED, _EXCLUSIVE = 0, 1, 2  # as the host numbers them
_KINDS = {LOCK_UN: _UNLOCKED, LOCK_SH: _SHARED, LOCK_EX: _EXCLUSIVE}
_TYPES = F_UNLCK, F_RDLCK, F_WRLCK  # by kind
_UNSHARED = 1  # the host's result for a lock in /tmp that other programs would share on a real machine
_LONGEST_PAUSE = 0.05  # seconds between two tries
_FLOCK = struct.Struct("<hh4xqq")  # the beginning of C's struct flock


def _descriptor(file: Any) -> int:
    fd = file if isinstance(file, int) else file.fileno()
    if fd < 0:
        raise ValueError(f"file descriptor cannot be a negative integer ({fd})")
    return int(fd)


def _ask(request: str, fd: int) -> int:
    result = _modes.control(request, fd)
    if result == _modes.OLDER_HOST:
        if os.fstat(fd).st_dev == _modes.TMP_DEVICE:  # no other run sees the file
            return 0
        raise _refusals.counted(OSError(errno.ENOLCK, "this host has no file locks; upgrade the host"))
    if result < 0:
        raise _modes.error_of(result)
    return result


def _lock(request: str, fd: int, wait: bool) -> None:
    """The host never waits for a lock, so that other threads and the deadline get their turn."""
    pause = 0.001
    while True:
        try:
            result = _ask(request, fd)
            break
        except BlockingIOError:
            if not wait:
                raise
        time.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)
    if result == _UNSHARED:
        _refusals.unshared_lock()


def _range(fd: int, start: int, length: int, whence: int) -> str:
    if whence == os.SEEK_CUR:
        start += os.lseek(fd, 0, os.SEEK_CUR)
    elif whence == os.SEEK_END:
        start += os.fstat(fd).st_size
    return f"{start + min(length, 0)} {abs(length)}"


def flock(fd: Any, operation: int, /) -> None:
    _lock(f"flock {_KINDS.get(operation & ~LOCK_NB, -1)}", _descriptor(fd), wait=not operation & LOCK_NB)


def lockf(fd: Any, cmd: int, len: int = 0, start: int = 0, whence: int = 0, /) -> None:
    if cmd & ~LOCK_NB not in _KINDS:
        raise ValueError("unrecognized lockf argument")
    fd = _descriptor(fd)
    _lock(f"lock {_KINDS[cmd & ~LOCK_NB]} {_range(fd, start, len, whence)}", fd, wait=not cmd & LOCK_NB)


def _posix_lockf(fd: int, command: int, length: int, /) -> None:
    """Is os.lockf."""
    if command != os.F_TEST:
        operations = {os.F_LOCK: LOCK_EX, os.F_TLOCK: LOCK_EX | LOCK_NB, os.F_ULOCK: LOCK_UN}
        lockf(fd, operations.get(command, 0), length, 0, os.SEEK_CUR)
    elif _ask(f"test {_SHARED} {_range(fd, 0, length, os.SEEK_CUR)}", fd):
        raise OSError(errno.EACCES, os.strerror(errno.EACCES))


def _record_lock(fd: int, command: int, record: bytes) -> bytes:
    lock_type, whence, start, length = _FLOCK.unpack_from(record.ljust(_FLOCK.size, b"\0"))
    arguments = f"{_TYPES.index(lock_type) if lock_type in _TYPES else -1} {_range(fd, start, length, whence)}"
    if command == F_GETLK:
        return _TYPES[_ask("test " + arguments, fd)].to_bytes(2, "little") + record[2:]
    _lock("lock " + arguments, fd, wait=command == F_SETLKW)
    return record


def fcntl(fd: Any, cmd: int, arg: Any = 0, /) -> Any:
    fd = _descriptor(fd)
    if cmd in (F_GETLK, F_SETLK, F_SETLKW):
        return _record_lock(fd, cmd, bytes(arg))
    if cmd in (F_GETFD, F_SETFD):  # no child process inherits a descriptor
        return FD_CLOEXEC if cmd == F_GETFD else 0
    raise _refusals.watched(OSError(errno.ENOTSUP, f"fcntl has only locks, F_GETFD and F_SETFD here, not {cmd!r}"))


def ioctl(fd: Any, request: int, arg: Any = 0, mutate_flag: bool = True, /) -> Any:
    raise OSError(errno.ENOTTY, "a handler has no terminal or device")

"""select and poll for the sockets of _sockets.py, which have no real descriptors. A socket is always writable."""

import itertools
import select
import selectors
import time
from _weakref import ref
from collections.abc import Callable, Iterable
from typing import Any

import _tcp

numbers = itertools.count(1 << 29)  # far from those of files and of the host's calls
sockets: dict[int, Callable[[], Any]] = {}
real_select = select.select


def register(socket: Any) -> int:
    """Returns a number for the socket's fileno."""
    number = next(numbers)
    sockets[number] = ref(socket, lambda _: sockets.pop(number))
    return number


def number_of(file: Any) -> int:
    return file if isinstance(file, int) else int(file.fileno())


def socket_of(file: Any) -> Any:
    found = sockets.get(number_of(file))
    return found and found()


def select_sockets(readers: Iterable[Any], writers: Iterable[Any], others: Iterable[Any],
                   timeout: float | None = None) -> tuple[list[Any], list[Any], list[Any]]:
    reading, writing = list(readers), list(writers)
    if not any(map(socket_of, reading + writing)):
        return real_select(reading, writing, others, timeout)

    def ready() -> list[Any]:
        return [file for file in reading if not socket_of(file) or socket_of(file).readable()]

    if not writing and timeout != 0 and not ready():
        if connections := list(filter(None, (socket_of(file).connection for file in reading))):
            _tcp.wait_readable(connections, timeout)
        elif timeout is None:
            raise OSError("select would wait for ever, because these sockets get nothing unasked")
        else:
            time.sleep(timeout)
    return ready(), writing, []


class Poll:
    def __init__(self) -> None:
        self.events: dict[int, int] = {}

    def register(self, file: Any, events: int = select.POLLIN | select.POLLOUT) -> None:
        self.events[number_of(file)] = events

    modify = register

    def unregister(self, file: Any) -> None:
        del self.events[number_of(file)]

    def poll(self, ms: float | None = None) -> list[tuple[int, int]]:
        readers = [number for number, events in self.events.items() if events & select.POLLIN]
        writers = [number for number, events in self.events.items() if events & select.POLLOUT]
        readers, writers, _ = select_sockets(readers, writers, [], None if ms is None or ms < 0 else ms / 1000)
        return [(number, select.POLLIN * (number in readers) | select.POLLOUT * (number in writers))
                for number in dict.fromkeys(readers + writers)]


def adapt() -> None:
    vars(select).update(select=select_sockets, poll=Poll)
    classes = vars(selectors)  # they have kept the real functions
    classes["SelectSelector"]._select = staticmethod(select_sockets)
    classes["PollSelector"]._selector_cls = Poll

"""Takes the place of the functions in psycopg.waiting, which wait for a socket. A connection here can always be
written to, and an answer is there as soon as its command is flushed."""

from collections.abc import Generator
from typing import Any

from psycopg.errors import NotSupportedError

from _refusals import counted

_READ = 1  # psycopg's Wait.R; Wait and Ready have the same numbers


def wait(gen: Generator[Any, int, Any], *timing: object, **named: object) -> Any:
    """The other arguments say where and how long to wait. They differ between versions, and nothing waits here."""
    try:
        wanted = next(gen)
        while True:
            if isinstance(wanted, tuple):  # while it connects, psycopg names the socket too
                wanted = wanted[-1]
            if wanted == _READ:
                break
            wanted = gen.send(int(wanted))
    except StopIteration as end:
        return end.value
    raise counted(NotSupportedError("a handler cannot wait for notifications: its database sends nothing unasked"))


async def wait_async(gen: Generator[Any, int, Any], *timing: object, **named: object) -> Any:
    return wait(gen)

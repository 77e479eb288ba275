"""Importing this gives `async def handle` the real sockets and threads of the test's process."""

from __future__ import annotations

import asyncio
import atexit
import threading
from typing import Any

from .. import _loop

Standard: Any = asyncio.SelectorEventLoop


class Loop(_loop.Loop, Standard):  # type: ignore[misc]
    """The handlers' loop, which sockets and threads can wake."""

    def __init__(self) -> None:
        super().__init__()
        self.select_sockets, self.sockets.select = self.sockets.select, self.select
        self._selector = self.sockets

    def _make_self_pipe(self) -> None:
        self.sockets: Any = self._selector  # the handlers' loop is about to replace it
        Standard._make_self_pipe(self)

    def poll(self, timeout: float | None) -> Any:
        super()._process_events(list(self.waiting))  # the mock answers at once
        has_sockets = len(self.sockets.get_map()) > 1  # the first one is the loop's own
        if timeout is None and not (self.waiting or has_sockets or threading.active_count() > 1):
            return self.select_sockets(0) or super().poll(None)  # which reports the endless wait
        return self.select_sockets(0 if self.waiting else timeout)


for name in vars(_loop.Loop):
    if name.startswith("sock_") or name in ("create_connection", "getaddrinfo", "start_tls", "_process_events",
                                            "_write_to_self"):
        setattr(Loop, name, getattr(Standard, name, getattr(_loop.Loop, name)))

_loop.loop = Loop()
atexit.register(_loop.loop._close_self_pipe)

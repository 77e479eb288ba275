"""The parts of guesthand.testing that no handler's module gets."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any


def enter(host: Any, undo: ExitStack) -> None:
    """Prepares the process for one run."""
    from . import libraries, threads, wire
    network = wire.Network(host.server)
    undo.callback(network.check)
    libraries.connect(network, undo.enter_context(ExitStack()))  # all of that stays until the threads have ended
    if host.server:
        host.server = network.serve
        threads.await_threads(undo, host.ends)

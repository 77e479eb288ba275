"""A host finishes the work that a handler leaves to its threads. In a test, that work must not outlast the mock."""

from __future__ import annotations

import sys
import threading
import time
from concurrent import futures
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch


def await_threads(undo: ExitStack, deadline: float) -> None:
    before = set(threading.enumerate())
    submitted: list[futures.Future[Any]] = []
    real = futures.ThreadPoolExecutor.submit

    def submit(*args: Any, **named: Any) -> Any:
        submitted.append(future := real(*args, **named))
        return future

    def wait() -> None:
        while time.monotonic() < deadline:
            pools = vars(futures.thread)["_threads_queues"]  # their threads wait for more work
            threads = [t for t in threading.enumerate() if not (t in before or t.daemon or t in pools)]
            if pending := [future for future in submitted if not future.done()]:
                futures.wait(pending, deadline - time.monotonic())
            elif threads:
                threads[0].join(deadline - time.monotonic())
            else:
                return
        print("guesthand: warning: the run's timeout has passed, so the mock no longer serves the handler's threads",
              file=sys.stderr)

    undo.enter_context(patch.object(futures.ThreadPoolExecutor, "submit", submit))
    undo.callback(wait)

"""Runs `async def handle`: an event loop that waits for the host's responses instead of sockets."""

import sys
from asyncio import Semaphore, all_tasks, base_events, events, gather

from . import _host

most_requests = 16  # that a run can have at the same time


class Loop(base_events.BaseEventLoop):
    def __init__(self):
        super().__init__()
        self.requests = Semaphore(most_requests)
        self.waiting = {}  # by the host's id, the future to complete when the response is there
        self._selector = self

    def __del__(self):
        pass  # it is never closed, because it serves all messages

    async def response(self, request):
        """Waits until the response to a request is there."""
        self.waiting[request] = self.create_future()
        try:
            await self.waiting[request]
        except BaseException:
            _host.cancel(request)
            raise
        finally:
            del self.waiting[request]

    def create_connection(self, *args, **named):
        return __import__("_transports").create_connection(self, *args, **named)

    def start_tls(self, *args, **named):
        return __import__("_transports").start_tls(*args, **named)

    def select(self, timeout):
        threads = sys.modules.get("_threads")  # tests of a handler have none
        if threads and (threads.waiting or len(threads.stack) > 1):
            timeout = threads.before_select(self, timeout)
        if timeout is None and not self.waiting:
            raise RuntimeError("the handler waits for something that never happens")
        ms = -1 if timeout is None else min(2**31 - 1, int(timeout * 1000 + 0.999))
        return _host.wait(ms, list(self.waiting))

    def _process_events(self, ready):
        for request in ready:
            if not self.waiting[request].done():
                self.waiting[request].set_result(None)

    def _write_to_self(self):
        pass  # other threads only run inside select, which sees their calls

    def run_in_executor(self, executor, func, *args):
        """Runs the function at once, because a thread would gain nothing."""
        if executor is not None:  # its threads may have a state of their own
            return super().run_in_executor(executor, func, *args)
        future = self.create_future()
        running = events._get_running_loop()
        events._set_running_loop(None)  # as in another thread; Django's ORM checks that
        try:
            future.set_result(func(*args))
        except Exception as e:
            future.set_exception(e)
        finally:
            events._set_running_loop(running)
        return future


loop = Loop()


def wait(coroutine):
    """Returns the coroutine's result. Its other tasks end with it."""
    try:
        return loop.run_until_complete(coroutine)
    finally:
        left = all_tasks(loop)
        for task in left:
            task.cancel()
        if left:
            loop.run_until_complete(gather(*left, return_exceptions=True))

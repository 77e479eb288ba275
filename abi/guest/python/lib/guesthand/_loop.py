"""Runs `async def handle`: an event loop that waits for the host's responses instead of sockets."""

import sys
from asyncio import Semaphore, all_tasks, base_events, events
from weakref import WeakKeyDictionary

from . import _host, _side, _tasks, _unfinished

most_requests = 16  # that a run can have at the same time


class Loop(base_events.BaseEventLoop):
    def __init__(self):
        super().__init__()
        self.requests = Semaphore(most_requests)
        self.waiting = {}  # by the host's id, the future to complete when the response is there
        self._selector = self
        self.transports = {}  # the open ones, as keys
        self.timers = WeakKeyDictionary()  # where the author has set each
        self.ending = None

    def __del__(self):
        pass  # it is never closed, because it serves all messages

    def create_task(self, coro, **named):
        task = super().create_task(coro, **named)
        if self is not loop:
            _unfinished.at_end(self, self.end)
        elif not self.is_running():  # the handler itself
            return task
        place, direct = _unfinished.origin()
        code = getattr(coro, "cr_code", None)
        if direct or (code and _unfinished.is_own(code.co_filename)):
            task.begun_at = place or f"{code.co_filename}:{code.co_firstlineno}"
            if self.ending:
                self.ending.tasks.append(task)
        return task

    def call_at(self, when, callback, *args, context=None):
        timer = super().call_at(when, callback, *args, context=context)
        if getattr(callback, "__module__", None) not in ("asyncio.futures", "asyncio.tasks", "asyncio.timeouts"):
            place, direct = _unfinished.origin()  # sleeps and timeouts belong to their task
            if direct:
                self.timers[timer] = place
        return timer

    def default_exception_handler(self, context):
        super().default_exception_handler(context)
        if context.get("handle") in self.timers:
            _unfinished.failed("a timer", self.timers[context["handle"]], context["exception"], _unfinished.returned)

    def end(self):
        """Ends a message for a loop of the script's own, whose tasks may serve the next one."""
        if _side.message and self.is_running():  # in a worker instance, its thread goes on
            return
        if not self.is_running():  # else it has a thread
            _tasks.finish(self)
        _tasks.report(all_tasks(self))
        _unfinished.steps.pop(self, None)

    def close(self):
        if not self.is_running() and not self.is_closed():
            _tasks.flush(self)
            _tasks.report(all_tasks(self))
            _tasks.drop_timers(self)
            _unfinished.steps.pop(self, None)
        super().close()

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

    def getaddrinfo(self, *args, **named):
        return __import__("_lookups").in_loop(self, *args, **named)

    def sock_connect(self, sock, address):
        return __import__("_transports").sock_connect(self, sock, address)

    def sock_recv(self, sock, size):
        return __import__("_transports").sock_recv(self, sock, size)

    async def sock_recv_into(self, sock, buffer):
        data = await self.sock_recv(sock, len(buffer))
        buffer[:len(data)] = data
        return len(data)

    async def sock_sendall(self, sock, data):
        sock.sendall(data)

    async def create_datagram_endpoint(self, *args, **named):
        __import__("_refusals").other_socket()

    create_unix_connection = sock_sendto = create_datagram_endpoint

    async def _make_subprocess_transport(self, *args, **named):
        __import__("_refusals").process()

    def start_tls(self, *args, **named):
        return __import__("_transports").start_tls(*args, **named)

    def select(self, timeout):
        return self.ending.select(timeout) if self.ending else self.poll(timeout)

    def reading(self):
        """Returns the transports that wait for bytes."""
        return [t for t in self.transports if t.connection.calls.get("tcp_read") in self.waiting]

    def poll(self, timeout):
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
    """Returns the coroutine's result. Its other tasks finish their work, and end with it."""
    if _side.message:  # in a worker instance they go on
        return _tasks.run_in_worker(loop, coroutine)
    left = True
    try:
        value = loop.run_until_complete(coroutine)
        left = loop._scheduled or loop._ready or all_tasks(loop)
        if left:
            _tasks.finish(loop)
        return value
    finally:
        if left:
            _tasks.cancel(loop, all_tasks(loop))
            _tasks.drop_timers(loop)
            loop.transports.clear()

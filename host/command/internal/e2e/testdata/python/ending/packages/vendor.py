"""Does what installed clients do in the background."""

import asyncio
import atexit
import contextlib
import os
import subprocess
import threading
import time


class Batches:
    def __init__(self, send):
        self.send, self.items, self.closed = send, [], False
        atexit.register(self.close)

    def flush(self):
        while self.items and not self.closed:
            self.send(self.items.pop())

    def close(self):
        self.flush()
        self.closed = True


class KeepAlive(threading.Thread):
    def __init__(self, ping, seconds):
        super().__init__(daemon=True)
        self.ping, self.seconds, self.stopped = ping, seconds, False
        self.start()

    def run(self):
        while time.sleep(self.seconds) or not self.stopped:
            self.ping()

    def stop(self):
        self.stopped = True
        self.join()


def repeat():
    threading.Timer(0.01, repeat).start()


def listen(read, *args):
    threading.Thread(target=read, args=args, daemon=True).start()


def keep_alive(reader):
    asyncio.create_task(asyncio.sleep(3600))
    asyncio.create_task(reader.read())


def soon(function, *args):
    asyncio.get_running_loop().call_later(0.01, function, *args)


def probe():
    return os.path.exists("/etc/vendor.conf")


def has(path):
    return os.path.exists(path)


class Collector:
    def __init__(self, send):
        self.send, self.events, self.servers = send, [], ["first"]
        listen(self.run)

    def run(self):
        while True:
            time.sleep(3600)
            self.send(self.events.pop())


def later(function):
    listen(lambda: [time.sleep(3600), function()])


def in_tasks(function, way):
    async def once():
        await asyncio.sleep(3600)
        function()

    async def in_pairs(calls):
        calls.put_nowait(function)
        pair = []
        while len(pair) < 2:
            pair.append(await calls.get())

    async def ping():
        while True:
            await asyncio.sleep(3600)

    asyncio.create_task(in_pairs(asyncio.Queue()) if way == "pairs" else locals()[way]())


def convert():
    with contextlib.suppress(OSError):
        subprocess.run(["convert"])

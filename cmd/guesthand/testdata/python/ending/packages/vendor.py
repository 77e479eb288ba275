"""Does what installed clients do in the background."""

import asyncio
import atexit
import os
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

"""Each function leaves work behind. The payload names one."""

import asyncio
import atexit
import contextlib
import glob
import http.client
import logging.handlers
import os
import platform
import queue
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import guesthand
import vendor

WEB = os.environ["WEB"]
LINES = "127.0.0.1", int(os.environ["LINES"])


def post(word="done"):
    guesthand.fetch(f"http://{WEB}/{word}", method="POST").check()


async def post_later(seconds, word="done"):
    await asyncio.sleep(seconds)
    (await guesthand.fetch_async(f"http://{WEB}/{word}", method="POST")).check()


def in_daemon(function):
    threading.Thread(target=function, daemon=True).start()


class Log(logging.Handler):
    def emit(self, record):
        post(record.msg)


batches = vendor.Batches(post)
audit = logging.getLogger("audit")
audit.addHandler(logging.handlers.MemoryHandler(100, target=Log()))
pool = ThreadPoolExecutor()
kept = []
lock = threading.Lock()
collector = vendor.Collector(post)
vendor.KeepAlive(lambda: post("ping"), 3600)


def batch():
    batches.items.append("done")


def batch_and_failure():
    batch()
    raise guesthand.Permanent("given up")


def batch_and_retry():
    batch()
    post("flaky")


def buffered_log():
    audit.info("done")


def at_exit():
    atexit.register(post)
    atexit.register(post, "first")
    atexit.unregister(atexit.register(lambda: post("never")))


def failing_exit():
    atexit.register(post, "broken")


def joined_keep_alive():
    atexit.register(vendor.KeepAlive(lambda: post("ping"), 3600).stop)


def hook():
    sys.excepthook = lambda kind, e, trace: post(kind.__name__)
    raise guesthand.Permanent("task") from KeyError()


def daemon():
    in_daemon(lambda: [time.sleep(0.01), time.sleep(0.01), post()])


def distant_timer():
    timer = threading.Timer(3600, post)
    timer.daemon = True
    timer.start()


def endless_daemon():
    def tick():
        while True:
            time.sleep(0.3)

    in_daemon(tick)


def repeating_timer():
    vendor.repeat()


def idle_daemon():
    vendor.listen(list, iter(queue.Queue().get, None))


def failing_thread():
    threading.Thread(target=post, args=["broken"]).start()


def executor():
    pool.submit(lambda: [time.sleep(0.01), post()])


def failing_executor():
    pool.submit(post, "broken")


def watched_executor():
    wait([pool.submit(post, "broken")])


async def task():
    asyncio.create_task(post_later(0.01))


async def task_with_thread():
    async def work():
        await asyncio.wrap_future(pool.submit(time.sleep, 0.01))
        post()

    asyncio.create_task(work())


async def failing_task():
    asyncio.create_task(post_later(0, "broken"))


async def distant_task():
    asyncio.create_task(post_later(3600))


async def race():
    tasks = [asyncio.create_task(post_later(0, "silent")), asyncio.create_task(post_later(0))]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)


async def callbacks():
    asyncio.get_running_loop().call_later(0.01, post)
    asyncio.get_running_loop().call_later(3600, post)


async def failing_callback():
    asyncio.get_running_loop().call_later(0.2, post, "broken")


async def timer_of_library():
    vendor.soon(post)


def own_loop():
    asyncio.new_event_loop().run_until_complete(task())


def loop_in_daemon():
    loop = asyncio.new_event_loop()
    in_daemon(loop.run_forever)
    asyncio.run_coroutine_threadsafe(idle_stream(), loop).result()
    asyncio.run_coroutine_threadsafe(post_later(0.01), loop)


def cancelled_by_run():
    asyncio.run(distant_task())


def unread_response():
    http.client.HTTPConnection(WEB).request("POST", "/done")


def closed_request():
    with contextlib.closing(http.client.HTTPConnection(WEB)) as connection:
        connection.request("POST", "/first")
    post()


def buffered_socket():
    kept.append(socket.create_connection(LINES).makefile("w"))
    kept[-1].write("done\n")


async def stream():
    _, writer = await asyncio.open_connection(*LINES)
    writer.write(b" " * 300_000 + b"done\n")
    kept.append(writer)


def stream_in_run():
    asyncio.run(stream())


async def conversation():
    async def talk():
        reader, writer = await asyncio.open_connection(*LINES)
        writer.write(b"first?\n")
        await reader.readline()
        writer.write(b"done\n")
        writer.close()

    asyncio.create_task(talk())


async def idle_stream():
    reader, writer = await asyncio.open_connection(*LINES)
    kept.append(writer)
    vendor.keep_alive(reader)


def idle_sockets():
    for buffered in False, True:
        connection = socket.create_connection(LINES)
        connection.sendall(b"hello?\n")
        connection.recv(100)
        vendor.listen(connection.makefile().readline if buffered else connection.recv, 100)


async def woken_reader():
    loop, answered = asyncio.get_running_loop(), asyncio.Event()
    connection = socket.create_connection(LINES)
    connection.sendall(b"hello?\n")
    connection.recv(100)
    vendor.listen(lambda: [connection.recv(100), loop.call_soon_threadsafe(answered.set)])
    await idle_stream()
    connection.sendall(b"again?\n")
    await answered.wait()


def collected():
    collector.events.append("never")


def sleep_of_library():
    vendor.later(post)


async def task_of_library():
    vendor.in_tasks(post, "once")


async def batch_of_library():
    vendor.in_tasks(post, "pairs")


async def ping_of_library():
    vendor.in_tasks(post, "ping")


def reader_gives_way():
    with socket.create_connection(LINES) as connection:
        answer = pool.submit(connection.recv, 100)
        time.sleep(0.01)  # the turn of the reader
        connection.sendall(b"there?\n")
        post(answer.result().decode().strip())


def main_gives_way():
    with socket.create_connection(LINES) as connection:
        pool.submit(connection.sendall, b"there?\n")
        post(connection.makefile().readline().strip())


def reader_with_lock():
    def after():
        with lock:
            post()

    with lock, socket.create_connection(LINES) as connection, contextlib.suppress(TimeoutError):
        pool.submit(after)
        connection.settimeout(1.2)
        connection.recv(100)


def ask():
    with socket.create_connection(LINES) as connection:
        connection.sendall(b"there?\n")
        return connection.recv(100).decode().strip()


def late_reader():
    in_daemon(lambda: post(ask()))


def readers_share_lock():
    def alone():
        with lock:
            ask()

    for _ in range(70):
        in_daemon(alone)


def many_readers():
    with ThreadPoolExecutor(70) as threads:
        assert set(threads.map(lambda _: ask(), range(70))) == {"yes"}


async def socket_of_loop():
    loop = asyncio.get_running_loop()
    with socket.socket() as connection:
        connection.setblocking(False)
        await loop.sock_connect(connection, LINES)
        await loop.sock_sendall(connection, b"there?\n")
        post((await loop.sock_recv(connection, 3)).decode())


def caught_process():
    guesthand.call("run_strict")
    with contextlib.suppress(OSError):
        subprocess.run(["convert"])


def process_of_library():
    guesthand.call("run_strict")
    vendor.convert()


def probe_of_machine():
    guesthand.call("run_strict")
    platform.processor()


def caught_datagram():
    with contextlib.suppress(OSError):
        socket.socket(type=socket.SOCK_DGRAM).sendto(b"never", LINES)


def query():
    post('find?where={"a":"<é>"}')


def delete():
    Path("/srv/media/7.zip").unlink(missing_ok=True)


def caught_delete():
    guesthand.call("run_strict")
    with contextlib.suppress(OSError):
        os.remove("/srv/media/7.zip")


def search():
    glob.glob("/srv/inbox/*.csv")


def search_by_library():
    vendor.has("/srv/media/7.zip")


def other_files():
    assert os.path.exists("//job.py") and not vendor.probe()
    Path("/tmp/a").touch()
    Path("/tmp/a").rename("/tmp/b").unlink()
    Path("/tmp/b").unlink(missing_ok=True)


def handle(message):
    return globals()[message.text]()

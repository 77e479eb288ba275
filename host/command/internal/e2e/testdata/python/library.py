"""Checks of the standard library. Those whose names begin with `same` also pass in CPython 3.13 on Linux."""

import asyncio
import contextvars
import importlib
import os
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

jobs = queue.Queue()


def work():
    while True:
        jobs.get()()
        jobs.task_done()
        time.sleep(0)


threading.Thread(target=work, daemon=True).start()  # it waits inside the memory image


def equal(got, want):
    assert got == want, f"{got!r}, want {want!r}"


def fails(text, function, *args):
    try:
        function(*args)
    except Exception as e:
        assert text in str(e), repr(e)
    else:
        raise AssertionError(f"no error with {text}")


def same_strftime():
    day = datetime(2026, 3, 8, 14, 5)
    equal(day.strftime("at%l:%M %p|%k|%P|%-d|%_m|%^a|%#p|%5d|%e|%Ey|%Q|é|100%"),
          "at 2:05 PM|14|pm|8| 3|SUN|pm|00008| 8|26|%Q|é|100%")
    equal(day.strftime("%c|%G-%V-%u|%j|%%"), "Sun Mar  8 14:05:00 2026|2026-10-7|067|%")


def same_zones():
    from zoneinfo import ZoneInfo
    equal(str(datetime(2026, 3, 8, tzinfo=ZoneInfo("Asia/Calcutta"))), "2026-03-08 00:00:00+05:30")
    for zone in "Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3":
        os.environ["TZ"] = zone
        time.tzset()
        equal(datetime.fromtimestamp(1782900000).astimezone().strftime("%H %Z %z %s"), "12 CEST +0200 1782900000")
        equal((time.tzname, time.timezone), (("CET", "CEST"), -3600))
        equal([time.mktime((2026, 3, 29, hour, 30, 0, 0, 0, -1)) % 86400 for hour in (1, 2, 3)], [1800, 5400, 5400])


def same_codecs():
    import bz2
    import lzma
    equal([b"\xb5\xe3".decode("gb2312"), "日".encode("iso-2022-jp"), "한".encode("euc-kr")],
          ["点", b"\x1b$BF|\x1b(B", b"\xc7\xd1"])
    equal(bz2.decompress(bz2.compress(b"ab" * 99)), b"ab" * 99)
    equal(lzma.decompress(lzma.compress(b"ab" * 99, preset=1)), b"ab" * 99)


def same_threads():
    got, pipe, local, variable = [], queue.Queue(1), threading.local(), contextvars.ContextVar("v", default=0)
    local.name = "main"
    variable.set(1)

    def produce():
        for item in getattr(local, "name", None), variable.get(), threading.current_thread().name:
            pipe.put(item)

    threading.Thread(target=produce, name="producer").start()
    for _ in range(3):
        jobs.put(lambda: got.append(pipe.get()))
    jobs.join()
    equal(got, [None, 0, "producer"])
    equal(threading.Event().wait(0.001), False)


def same_pools():
    from multiprocessing.pool import ThreadPool
    barrier, inside = threading.Barrier(3), []

    def alone(lock):
        barrier.wait()
        with lock:
            inside.append(1)
            time.sleep(0.001)
            return inside.pop() + len(inside)

    with ThreadPoolExecutor(3) as pool:
        for lock in threading.Lock(), threading.RLock():
            equal(list(pool.map(alone, [lock] * 3)), [1, 1, 1])
        fails("invalid literal", pool.submit(int, "x").result)
        equal(pool.submit(lambda: pool.submit(abs, -2).result()).result(), 2)
    with ThreadPool(2) as pool:
        equal([pool.map(abs, [-1, -2]), list(pool.imap(abs, [-3]))], [[1, 2], [3]])


def same_loops():
    async def main():
        return await asyncio.wrap_future(ThreadPoolExecutor().submit(abs, -1))

    equal(asyncio.run(main()), 1)
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    async def patient():
        future = asyncio.run_coroutine_threadsafe(asyncio.sleep(0.1, "slept"), loop)
        return await asyncio.wait_for(asyncio.wrap_future(future), 600)

    equal(asyncio.run(patient()), "slept")


def same_levels():
    import logging
    equal(logging.getLogger("botocore.auth").isEnabledFor(logging.DEBUG), False)
    logging.getLogger().setLevel(logging.WARNING)
    equal(logging.getLogger("botocore.auth").isEnabledFor(logging.INFO), False)


def absent_modules():
    import multiprocessing
    import termios
    fails("termios.tcgetattr is not available: a handler has no terminal", termios.tcgetattr, 0)
    fails("termios is not available", importlib.import_module, "termios")
    fails("a handler cannot start processes", multiprocessing.Pool)
    fails("deadlock", threading.Event().wait)


def late_thread(message):
    threading.Timer(0.001, message.write, ["late"]).start()


def late_daemon(message):
    jobs.put(lambda: message.write("la"))
    jobs.put(lambda: message.write("te"))


def stuck_thread(message):
    threading.Thread(target=list, args=[iter(queue.Queue().get, None)]).start()


def hook(message):
    sys.excepthook = lambda kind, e, trace: jobs.put(lambda: print("reported", e))
    raise ValueError("boom")


def handle(message):
    if message.text:
        return eval(message.text)
    checks = [check for name, check in globals().items() if name.startswith(("same_", "absent_"))]
    for check in checks:
        check()
    return f"{len(checks)} checks"

"""Uses the host through Python's own library. A message is a function's name and its arguments."""

import asyncio
import ipaddress
import os
import shutil
import socket
import time
import urllib.request
from pathlib import Path
from typing import Any

import guesthand

left_open = []
if os.path.isdir("/srv/out"):
    os.makedirs("/srv/out/logs", exist_ok=True)
    left_open.append(open("/srv/out/logs/job.log", "a"))
    left_open.append(open("/srv/in/table"))


def checked(name: str) -> str:
    return str(ipaddress.ip_address(socket.getaddrinfo(name, None, socket.AF_INET)[0][4][0]))


def lookup(name: str) -> str:
    async def in_loop() -> Any:
        return await asyncio.get_running_loop().getaddrinfo(name, 80, family=socket.AF_INET)

    assert asyncio.run(in_loop())[0][4] == (socket.gethostbyname(name), 80)
    return checked(name)


def get(name: str, port: str) -> Any:
    request = urllib.request.Request(f"http://{checked(name)}:{port}/", headers={"Host": f"{name}:{port}"})
    return urllib.request.urlopen(request).read()


def connect(name: str, port: str) -> bytes:
    with socket.create_connection((checked(name), int(port))) as server:
        server.sendall(b"GET / HTTP/1.0\r\nHost: raw\r\n\r\n")
        return server.makefile("rb").read()


def read(path: str) -> bytes:
    return Path(path).read_bytes()


def write(path: str, size: str) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    left_open.append(os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "w"))
    left_open[-1].write("x" * int(size))
    os.chmod(path, 0o666 & ~os.umask(0))


def export(path: str) -> None:
    Path("/tmp/part").write_text("exported")
    os.rename("/tmp/part", path + ".new")
    shutil.copy2(path + ".new", path + ".copy")
    os.replace(path + ".copy", path)


def count(path: str) -> int:
    return len(set(os.listdir(path)))


def remove(path: str) -> None:
    shutil.rmtree(path)


def log(text: str) -> str:
    left_open[0].write(text)
    return left_open[1].read(2)


def progress(fraction: str, until: str) -> None:
    guesthand.progress(None, "counting")
    guesthand.progress(float(fraction), "4 of 10 rows")
    while not os.path.exists(until):
        time.sleep(0.02)


def handle(m: Any) -> Any:
    name, *args = m.text.split()
    return globals()[name](*args)

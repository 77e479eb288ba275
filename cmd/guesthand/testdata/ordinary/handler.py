"""Uses the host through Python's own library. A message is a function's name and its arguments."""

import asyncio
import ipaddress
import socket
import urllib.request
from typing import Any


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


def handle(m: Any) -> Any:
    name, *args = m.text.split()
    return globals()[name](*args)

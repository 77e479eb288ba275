"""Looks up names through the host, for applications that check a server's address before they connect."""

import os
import sys
from types import FrameType
from typing import Any

import _guesthand as host
import _socket

OWN_NAME = "guesthand"  # the same on every host, so that a run can be replayed
SKIPPED, NOT_GRANTED, OLDER_HOST = -1, -2, -5
EAI_NONAME, EAI_AGAIN, AI_NUMERICHOST = -2, -3, 4
PORTS = {"http": 80, "https": 443, "smtp": 25}
PROTOCOLS = {_socket.SOCK_STREAM: 6, _socket.SOCK_DGRAM: 17}

# These look a name up only to connect to it. The host does that anyway, so they get the name as its address.
CONNECTORS = ("socket.", "urllib3.", "aiohttp.connector.", "psycopg.", "redis.", "valkey.", "pymongo.", "httplib2.")
GO_BETWEENS = ("_lookups.", "asyncio.", "aiohttp.resolver.", "sentry_sdk.")

Entry = tuple[int, int, int, str, tuple[Any, ...]]

answered = False  # from then on, a request's Host header says which name an address stands for


def only_connects() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame:
        owner = frame.f_locals.get("self")  # the author's subclass of a connector may check addresses
        module = f"{frame.f_globals.get('__name__') if owner is None else type(owner).__module__}."
        if not module.startswith(GO_BETWEENS):
            return module.startswith(CONNECTORS)
        frame = frame.f_back
    return False


def is_address(name: str) -> bool:
    return ":" in name or (name.count(".") == 3 and name.replace(".", "").isdigit())


def own_name() -> str:
    """Mail has it in EHLO and in Message-ID."""
    return os.environ.get("HOSTNAME") or OWN_NAME


def text_of(name: str | bytes | None) -> str:
    if not name or name == OWN_NAME or (isinstance(name, str) and "." not in name and name == own_name()):
        return "127.0.0.1"
    if isinstance(name, bytes):
        return name.decode()
    return name if name.isascii() else name.encode("idna").decode()


def failure(number: int, text: str) -> OSError:
    import socket
    return socket.gaierror(number, text)


def begin(name: str, kind: int, flags: int) -> int:
    """Returns the id of the host's call, or a negative number."""
    if is_address(name) or kind == _socket.SOCK_DGRAM:  # a datagram is refused when it is sent
        return SKIPPED
    if flags & AI_NUMERICHOST:
        raise failure(EAI_NONAME, "Name or service not known")
    call: int = host.call_start("dns_lookup", name, b"", 0)
    return call


def addresses(name: str, call: int) -> list[str]:
    global answered
    answer = host.call_wait(call) if call > 0 else call
    if isinstance(answer, bytes):
        answered = True
        return answer.decode().split()
    if answer in (SKIPPED, OLDER_HOST):
        return [name]
    if answer == NOT_GRANTED:
        raise failure(EAI_NONAME, f"look up {name}: not granted")
    raise failure(EAI_AGAIN, "Temporary failure in name resolution")


def entries(found: list[str], port: Any, family: int, kind: int) -> list[Entry]:
    import socket
    port = PORTS.get(port) or int(port or 0)
    kind = kind or socket.SOCK_STREAM
    result: list[Entry] = []
    for address in found:
        own, rest = (socket.AF_INET6, (0, 0)) if ":" in address else (socket.AF_INET, ())
        if family in (0, own) or not is_address(address):
            result.append((own, kind, PROTOCOLS.get(kind, 0), "", (address, port, *rest)))
    if not result:
        raise failure(EAI_NONAME, "Name or service not known")
    return result


def getaddrinfo(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> list[Entry]:
    if only_connects():
        name = host.decode() if isinstance(host, bytes) else host or "localhost"
        return entries([name], port, 0, type)
    name = text_of(host)
    return entries(addresses(name, begin(name, type, flags)), port, family, type)


async def in_loop(loop: Any, host: Any, port: Any, *, family: int = 0, type: int = 0, proto: int = 0,
                  flags: int = 0) -> list[Entry]:
    """Is getaddrinfo for asyncio."""
    if only_connects():
        return getaddrinfo(host, port, family, type)
    name = text_of(host)
    async with loop.requests:
        call = begin(name, type, flags)
        if call > 0:
            await loop.response(call)
        return entries(addresses(name, call), port, family, type)


def gethostbyname_ex(name: str) -> tuple[str, list[str], list[str]]:
    return name, [], [entry[4][0] for entry in getaddrinfo(name, 0, _socket.AF_INET)]


def gethostbyname(name: str) -> str:
    return gethostbyname_ex(name)[2][0]


def gethostbyaddr(address: str) -> tuple[str, list[str], list[str]]:
    """There are no reverse lookups."""
    return address, [], [text_of(address)]

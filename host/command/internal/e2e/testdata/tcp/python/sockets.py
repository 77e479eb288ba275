"""Talks to the peer of tcp_test.go. The payload is COMMAND HOST PORT."""

import asyncio
import contextlib
import select
import selectors
import socket
import ssl

text = b"0123456789" * 15_000
assert socket.getfqdn() == socket.gethostname() == "guesthand"


def blocking(command, host, port):
    s = socket.create_connection((host, port))
    s.sendall(f"{command}\n".encode())
    if command == "starttls":
        s.recv(1)
        s = ssl.create_default_context().wrap_socket(s, server_hostname=host)
    elif command != "echo":
        while command != "note" and s.recv(1 << 16):
            pass
        return None
    s.sendall(text)
    s.settimeout(0.005)
    with contextlib.suppress(TimeoutError):
        return s.recv(1)
    s.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        return s.recv(1)
    assert select.select([s], [s], [], 0) == ([], [s], [])
    s.setblocking(True)
    s.shutdown(socket.SHUT_WR)
    with selectors.DefaultSelector() as selector:
        selector.register(s, selectors.EVENT_READ)
        assert selector.select()
    assert s.recv(1, socket.MSG_PEEK) == b"0"
    with s.makefile("rb") as file:
        s.close()
        return file.read() == text and "echoed"


async def streams(command, host, port):
    reader, writer = await asyncio.open_connection(host, port)
    writer.write(f"{command}\n".encode())
    await writer.drain()
    if command == "starttls":
        await reader.read(1)
        await writer.start_tls(ssl.create_default_context())
    elif command != "echo":
        while command != "note" and await reader.read(1 << 16):
            pass
        return None
    writer.write(text)
    with contextlib.suppress(TimeoutError):
        return await asyncio.wait_for(reader.read(1), 0.005)
    writer.write_eof()
    got = await reader.read()
    writer.close()
    await writer.wait_closed()
    return got == text and "echoed"


def handle(message):
    command, host, port = message.text.split()
    return (streams if message.job.startswith("asyncio") else blocking)(command, host, int(port))

"""The payload is COMMAND ADDRESS SIZE."""
import asyncio
import socket
import threading
import time

import guesthand


def connect(address):
    return socket.create_connection(("127.0.0.1", int(address.partition(":")[2])))


def post(address):
    return guesthand.fetch(f"http://{address}", method="POST")


async def stream(address, size):
    _, writer = await asyncio.open_connection("127.0.0.1", int(address.partition(":")[2]))
    writer.write(bytes(size))
    await asyncio.sleep(0.2)


async def compute(address, size):
    _, writer = await asyncio.open_connection("127.0.0.1", int(address.partition(":")[2]))
    await asyncio.sleep(0.01)
    writer.write(bytes(size))
    time.sleep(0.3)  # the server's reset and the end of the first write arrive together
    await asyncio.sleep(0.2)


async def in_task(address):
    return asyncio.create_task(guesthand.fetch_async(f"http://{address}", method="POST")) and None


def handle(message):
    command, address, size = [*message.text.split(), "0"][:3]
    match command:
        case "write":
            with connect(address) as s:
                s.sendall(bytes(int(size)))
        case "stream":
            return stream(address, int(size))
        case "compute":
            return compute(address, int(size))
        case "caught":
            with connect(address) as s:
                try:
                    s.sendall(bytes(int(size)))
                    s.recv(1)
                except OSError:
                    return "caught"
        case "forget":
            threading.Thread(target=post, args=[address]).start()
        case "forget-task":
            return in_task(address)
        case "await":
            post(address)
    return None

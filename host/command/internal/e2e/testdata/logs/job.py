"""Logs, or does not end, as the payload says. The tests find the places by the comments."""

import asyncio
import logging
import time

import guesthand


def spin() -> None:
    while True: pass  # noqa: E701  # place: spin


def nap() -> None:
    time.sleep(1000)  # place: sleep


def ask(url: str) -> None:
    guesthand.fetch(url)  # place: fetch


async def doze() -> None:
    await asyncio.sleep(1000)  # place: await


async def main() -> None:
    await doze()


def handle(m: guesthand.Message) -> None:
    what, _, argument = m.text.partition(" ")
    if what == "spin":
        spin()
    elif what == "sleep":
        nap()
    elif what == "fetch":
        ask(argument)
    elif what == "await":
        asyncio.run(main())
    else:
        logging.warning("no discount for %s\n+0.001s ERROR forged", argument)
        for i in range(1000):
            print("step", i)

"""Evaluates an expression with a session of aiohttp."""

import asyncio
from typing import Any

import aiohttp


async def handle(message: Any) -> str:
    task = message.json()
    async with aiohttp.ClientSession() as session:
        async def text(path: str, method: str = "GET", base: str = task["url"], **options: Any) -> Any:
            async with session.request(method, base + path, **options) as response:
                return await response.text()

        async def together(*paths: str) -> str:
            return "".join(await asyncio.gather(*map(text, paths)))

        async def copy(path: str) -> Any:
            async with session.get(task["url"] + path) as response:
                return await text("/sum", "PUT", data=response.content)

        return str(await eval(task["body"], globals(), locals()))

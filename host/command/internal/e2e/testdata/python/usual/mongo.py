"""Stores a document in each way, and returns how many there are."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pymongo

URL = os.environ.get("URL", "mongodb://127.0.0.1:1")
orders = pymongo.MongoClient(URL).shop.orders


async def store() -> None:
    async with pymongo.AsyncMongoClient(URL) as client:
        await client.shop.orders.insert_one({})


def handle(message: Any) -> Any:
    with ThreadPoolExecutor() as pool:
        list(pool.map(orders.insert_one, [{}, {}, {}]))
    with pymongo.MongoClient(URL, serverMonitoringMode="stream") as client:
        client.shop.orders.insert_one({})
    asyncio.run(store())
    return orders.count_documents({})

"""The jobs in Python. A message is "JOB COUNT KEY", and its result a checksum of what the job made."""

import binascii
import collections
import gzip
import hashlib
import html
import json
import re
from collections.abc import Callable
from typing import Any

items: list[dict[str, Any]] = [
    {"SKU": f"sku-{i}", "Name": f"Item <{i}> & more", "Qty": i % 7 + 1, "Price": 3.5 + i} for i in range(100)
]
text = json.dumps(items, separators=(",", ":"))
large = (text * 200).encode()[: 1 << 20]
word = re.compile("[a-zA-Z]+")


def image() -> int:
    small = bytearray(64 * 64)
    for i in range(len(small)):
        at = (i >> 6) * 256 + (i & 63) * 2
        small[i] = (large[at] + large[at + 1] + large[at + 128] + large[at + 129]) >> 2
    return sum(small)


jobs: dict[str, Callable[[], object]] = {
    "json": lambda: json.dumps(json.loads(text)),
    "template": lambda: "".join(f"<tr><td>{html.escape(i['Name'])}</td><td>{i['Price']:.2f}</td></tr>" for i in items),
    "regexp": lambda: collections.Counter(word.findall(text)),
    "image": image,
    "gzip": lambda: gzip.decompress(gzip.compress(large, 6)) == large,
    "sha256": lambda: hashlib.sha256(large).hexdigest(),
}


def work(line: str) -> str:
    job, count, _key = line.split()
    made = None
    for _ in range(int(count)):
        made = jobs[job]()
    return str(binascii.crc32(str(made).encode()))


def handle(message: Any) -> str:
    return work(message.payload.decode())

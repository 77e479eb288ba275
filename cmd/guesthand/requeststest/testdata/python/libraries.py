import asyncio

import httpx
import requests
from handler import perform, pieces


def with_requests(method, url, headers, body):
    request = requests.Request(method, url, headers, data=body).prepare()
    if "Content-Length" in headers:
        del request.headers["Transfer-Encoding"]
    r = requests.Session().send(request, stream=True, allow_redirects=False, timeout=600)
    return r.status_code, r.headers.get("Content-Length"), pieces(r, r.raw.stream(2 << 20))


def with_httpx(method, url, headers, body):
    client = httpx.Client(timeout=600)
    r = client.send(client.build_request(method, url, headers=headers, content=body), stream=True)
    return r.status_code, r.headers.get("Content-Length"), pieces(r, r.iter_raw())


async def together(base):
    """The events end only if the other requests go on meanwhile."""
    async with httpx.AsyncClient(base_url=base, timeout=600) as client:
        return "".join(r.text for r in await asyncio.gather(*map(client.get, ["/events", "/next", "/next", "/next"])))


async def copy(base, path):
    async with httpx.AsyncClient(base_url=base, timeout=600) as client, client.stream("GET", path) as r:
        return (await client.put("/sum", content=r.aiter_bytes())).text


def handle(message):
    task = message.json()
    if task["do"] == "evaluate":
        return str(eval(task["body"], globals(), {"base": task["url"]}))
    return perform({"requests": with_requests, "httpx": with_httpx}[task["client"]], task)

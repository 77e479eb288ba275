import asyncio
import ssl
import time
import urllib.request
from collections.abc import Callable
from typing import Any

import certifi
import httpx
import httpx2
import requests
import truststore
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


def with_contexts(base: str) -> set[str]:
    return texts_of(httpx, base) | texts_of(httpx2, base)


def texts_of(library: Any, base: str) -> set[str]:
    truststore.inject_into_ssl()
    truststore.extract_from_ssl()
    contexts = [library.create_ssl_context(), library.create_ssl_context(trust_env=False), False, certifi.where(),
                truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.create_default_context(cafile=certifi.where())]
    clients = [library.Client(verify=context, http2=True) for context in contexts]
    clients += [library.Client(mounts={"all://": library.HTTPTransport(context, retries=1)}) for context in contexts]
    return {client.get(base + "/packed").text for client in clients}


def failure(request: Callable[..., object], url: str) -> str:
    try:
        return f"no error: {request(url)}"
    except Exception as e:
        return f"{type(e).__name__}: {e}"


def retried(get: Callable[[str], object]) -> tuple[str, bool]:
    """The second retry follows after half a second."""
    began = time.monotonic()
    return failure(get, "http://127.0.0.1:1").partition(":")[0], time.monotonic() - began >= 0.5


def with_urllib(url: str) -> object:
    return urllib.request.urlopen(url)


def handle(message):
    task = message.json()
    if task["do"] == "evaluate":
        return str(eval(task["body"], globals(), {"base": task["url"]}))
    return perform({"requests": with_requests, "httpx": with_httpx}[task["client"]], task)

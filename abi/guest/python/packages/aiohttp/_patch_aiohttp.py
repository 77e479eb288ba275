"""Sends the requests of aiohttp through the host. A server in tcp.allow gets a real connection."""

from functools import partial
from types import ModuleType
from typing import Any

import _tcp
from _aiohttp import Transport
from _packages import Execute
from _refusals import counted


def connector(module: ModuleType, execute: Execute) -> None:
    execute(module)
    connect = module.TCPConnector._wrap_create_connection

    async def through_host(self: Any, factory: Any, *args: Any, req: Any, **named: Any) -> Any:
        if self._get_fingerprint(req):
            raise counted(ValueError("aiohttp cannot check a fingerprint: "
                                     "the host verifies certificates, with http.roots"))
        name, port = req.url.raw_host, req.url.port
        if _tcp.is_listed(name, port):
            return await connect(self, factory, *args, req=req, **named)
        if "Upgrade" in req.headers:
            raise counted(ValueError(f"a WebSocket needs a real connection: add {name}:{port} to tcp.allow"))
        protocol = factory()
        unreached = partial(module.ClientConnectorError, req.connection_key)
        return Transport("https" if req.is_ssl() else "http", name, port, protocol, unreached), protocol

    module.TCPConnector._wrap_create_connection = through_host


adapters = {"aiohttp.connector": connector}

"""Sends the requests of HTTPX through the host."""

from types import ModuleType

from _packages import Execute


def httpx_transports(module: ModuleType, execute: Execute) -> None:
    from _httpx import adapt
    execute(module)
    adapt(module)


adapters = {"httpx._transports.default": httpx_transports}

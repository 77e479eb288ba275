"""httpx2 has the same transports as HTTPX."""

from _patch_httpx import httpx_transports

adapters = {"httpx2._transports.default": httpx_transports}

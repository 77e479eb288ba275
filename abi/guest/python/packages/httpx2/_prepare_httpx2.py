"""Prepares it like HTTPX."""

import _prepare_httpx


def prepare() -> None:
    _prepare_httpx.prepare("httpx2")

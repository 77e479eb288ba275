"""Keeps the image of a handler that imports cryptography and loads its keys at the top level."""

from functools import partial
from types import ModuleType

from _packages import Execute
from _seeds import seeding, shared


def bindings(module: ModuleType, execute: Execute) -> None:
    """The check of a key draws numbers and forgets them. OpenSSL has no generator that could keep them."""
    seeding(module.__name__ + "._rust")(module, execute)
    if hasattr(module, "_rust"):
        for owner in module._rust.openssl.keys, module._rust.pkcs12:
            for name in dir(owner):
                if name.startswith("load_"):
                    setattr(owner, name, staticmethod(partial(shared, getattr(owner, name))))


adapters = {"cryptography.hazmat.bindings": bindings}

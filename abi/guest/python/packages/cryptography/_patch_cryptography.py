"""Keeps the image of a handler that imports cryptography and loads its keys at the top level."""

from functools import partial
from types import ModuleType

from _packages import Execute
from _seeds import seeding, shared


def bindings(module: ModuleType, execute: Execute) -> None:
    """The check of a private key draws numbers and forgets them. OpenSSL has no generator that could keep them."""
    seeding(module.__name__ + "._rust")(module, execute)
    if hasattr(module, "_rust"):
        rust = module._rust
        for owner, name in [(rust.openssl.keys, "load_pem_private_key"), (rust.openssl.keys, "load_der_private_key"),
                            (rust.pkcs12, "load_key_and_certificates"), (rust.pkcs12, "load_pkcs12")]:
            setattr(owner, name, staticmethod(partial(shared, getattr(owner, name))))


adapters = {"cryptography.hazmat.bindings": bindings}

"""Says what to use in place of pyOpenSSL. Packages that only try it expect an ImportError."""

from types import ModuleType

from _packages import Execute


def refuse(module: ModuleType, execute: Execute) -> None:
    raise ImportError("pyOpenSSL needs cffi, so it cannot run in a handler. Use ssl for connections, and "
                      "cryptography for keys and certificates", name="OpenSSL")


adapters = {"OpenSSL._util": refuse}

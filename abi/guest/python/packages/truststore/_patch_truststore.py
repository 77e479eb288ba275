"""truststore makes OpenSSL trust the system's certificates. The host already does that for every context of ssl."""

import ssl
from types import ModuleType

from _packages import Execute


def api(module: ModuleType, execute: Execute) -> None:
    def use_context() -> None:
        vars(ssl)["SSLContext"] = module.SSLContext

    vars(module).update(SSLContext=ssl.SSLContext, inject_into_ssl=use_context, extract_from_ssl=use_context)


adapters = {"truststore._api": api}

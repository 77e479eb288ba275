"""Sends Sentry's batches after each message of a shared instance. Its function for atexit would close the client."""

from types import ModuleType

import _ending
from _packages import Execute


def sentry(module: ModuleType, execute: Execute) -> None:
    execute(module)
    _ending.flushes["sentry_sdk"] = lambda: module.flush()


adapters = {"sentry_sdk": sentry}

"""Sends Sentry's batches after each message of a shared instance. Its function for atexit would close the client."""

import os
from types import ModuleType

import _ending
from _packages import Execute


def sentry(module: ModuleType, execute: Execute) -> None:
    execute(module)
    _ending.flushes["sentry_sdk"] = lambda: module.flush()
    if hasattr(module, "get_isolation_scope"):
        os.register_at_fork(after_in_child=lambda: forget_trace(module))


def forget_trace(module: ModuleType) -> None:
    """Sentry makes these ids at their first use, which may have been at the top level."""
    for scope in module.get_isolation_scope(), module.get_current_scope():
        context = scope._propagation_context
        if context is not None and context.parent_span_id is None:
            scope.set_new_propagation_context()


adapters = {"sentry_sdk": sentry}

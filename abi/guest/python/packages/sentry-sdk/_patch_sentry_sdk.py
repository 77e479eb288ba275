"""Sends Sentry's batches after each message of a shared instance. Its function for atexit would close the client."""

import os
from copy import copy
from types import ModuleType
from typing import Any

import _ending
from _packages import Execute

at_start: list[Any] = []  # copies of the scopes, in a warm image


def sentry(module: ModuleType, execute: Execute) -> None:
    execute(module)
    _ending.flushes["sentry_sdk"] = lambda: module.flush()
    if hasattr(module, "get_isolation_scope"):
        os.register_at_fork(after_in_child=lambda: renew(module))


def renew(module: ModuleType) -> None:
    scopes = module.get_isolation_scope(), module.get_current_scope()
    for scope, original in zip(scopes, at_start, strict=False):  # or reports would have the samples' breadcrumbs
        restored = copy(original)
        for name in type(scope).__slots__:
            if hasattr(restored, name):
                setattr(scope, name, getattr(restored, name))
    if not at_start and _ending.is_warming():
        at_start.extend(map(copy, scopes))
    for scope in scopes:  # Sentry makes the ids of a trace at their first use, which may have been at the top level
        context = scope._propagation_context
        if context is not None and context.parent_span_id is None:
            scope.set_new_propagation_context()


adapters = {"sentry_sdk": sentry}

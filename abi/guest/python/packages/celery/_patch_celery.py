"""Puts the host in the place of the installed Celery's broker."""

from collections.abc import Callable
from types import ModuleType

from _celery import named
from _packages import Execute


def after(patch: str) -> Callable[[ModuleType, Execute], None]:
    def adapter(module: ModuleType, execute: Execute) -> None:
        execute(module)
        named("_celery.installed." + patch)(module)
    return adapter


adapters = {
    "celery.app.base": after("transport.patch_app"),
    "celery.app.control": after("transport.patch_control"),
    "celery.app.defaults": after("routing.patch_defaults"),
    "celery.app.routes": after("routing.patch_router"),
}

"""Puts the host in the place of the installed Celery's broker."""

import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import guesthand
from _celery import named
from _importer import Importer
from _packages import Execute


def after(patch: str) -> Callable[[ModuleType, Execute], None]:
    def adapter(module: ModuleType, execute: Execute) -> None:
        execute(module)
        named("_celery.installed." + patch)(module)
    return adapter


class StandIn(Importer):  # type: ignore[misc]
    """Finds the stand-in, which `build` has kept under another name."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if name.partition(".")[0] != "celery":
            return None
        spec = super().find_spec("_celery." + name)
        if not spec:
            raise ModuleNotFoundError(f"the stand-in for Celery has no module {name}", name=name)
        spec.name = name
        return spec


adapters = {
    "celery.app.base": after("transport.patch_app"),
    "celery.app.control": after("transport.patch_control"),
    "celery.app.defaults": after("routing.patch_defaults"),
    "celery.app.routes": after("routing.patch_router"),
}

if guesthand.section("celery.stand_in"):
    guesthand._host.log(4, "the installed Celery did not fit the handler's limits when it was built, so a stand-in "
                           "runs plain tasks; raise its memory and start_timeout, and build it again")
    adapters.clear()
    sys.meta_path.insert(1, StandIn())  # after the finder that is running this patch

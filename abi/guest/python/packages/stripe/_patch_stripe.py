"""Keeps Stripe's telemetry from carrying anything between messages."""

import os
from types import ModuleType
from typing import Any
from weakref import WeakSet

from _packages import Execute


def request_metrics(module: ModuleType, execute: Execute) -> None:
    """A client reports its last request in a header of the next. From a warm image, that would be a sample's."""
    execute(module)
    recorder = vars(module).get("_TelemetryRecorder")
    if recorder is None:  # an older version; the host then refuses the warm image
        return
    plain = recorder.__init__
    recorders: WeakSet[Any] = WeakSet()

    def init(self: Any) -> None:
        plain(self)
        recorders.add(self)

    def forget() -> None:
        for each in recorders:
            plain(each)

    recorder.__init__ = init
    os.register_at_fork(after_in_child=forget)


def telemetry_id(module: ModuleType, execute: Execute) -> None:
    """The id of the installation is in a file, which no message finds again. Without a folder, the SDK sends no id."""
    execute(module)
    vars(module)["get_config_dir"] = lambda: None


adapters = {"stripe._request_metrics": request_metrics, "stripe._telemetry_id": telemetry_id}

"""An application's settings. As in Celery, their source is read when the first one is needed."""

import os
from collections.abc import Iterator, Mapping, MutableMapping
from datetime import timedelta
from typing import Any

from _celery import OVERRIDABLE, named


def defaults() -> dict[str, Any]:
    return {
        "accept_content": ("json",), "beat_schedule": {}, "broker_transport_options": {}, "enable_utc": True,
        "imports": (), "include": (), "result_backend_transport_options": {}, "result_expires": timedelta(days=1),
        "result_serializer": "json", "task_acks_late": False, "task_acks_on_failure_or_timeout": True,
        "task_always_eager": False, "task_create_missing_queues": True, "task_default_exchange_type": "direct",
        "task_default_queue": "celery", "task_eager_propagates": False, "task_ignore_result": False,
        "task_protocol": 2, "task_publish_retry": True, "task_serializer": "json", "task_track_started": False,
        "worker_prefetch_multiplier": 4,
    }


class Attributes(Mapping[str, Any]):
    """A module or object as a source. It reads only what is asked for: Django raises for a missing SECRET_KEY."""

    def __init__(self, source: Any) -> None:
        self.source = source
        self.names = dict.fromkeys(name for name in dir(source) if not name.startswith("_"))

    def __contains__(self, name: object) -> bool:
        return name in self.names

    def __getitem__(self, name: str) -> Any:
        if name not in self.names:
            raise KeyError(name)
        return getattr(self.source, name)

    def __iter__(self) -> Iterator[str]:
        return iter(self.names)

    def __len__(self) -> int:
        return len(self.names)


class Settings(MutableMapping[str, Any]):
    """Settings as keys and as attributes. An attribute that is not set, and has no default, is None."""

    def __init__(self) -> None:
        self._changes: dict[str, Any] = {}
        self._added: dict[str, Any] = {}  # by add_defaults
        self._defaults = defaults()
        self._prefix = ""
        self._use(None)

    def _use(self, source: Any, namespace: str | None = None, silent: bool = False) -> None:
        self._source, self._silent = source, silent
        self._loaded: Mapping[str, Any] | None = None
        if namespace:
            self._prefix = namespace.rstrip("_").upper() + "_"

    def _read(self) -> Mapping[str, Any]:
        if self._loaded is None:
            try:
                source = named(self._source or os.environ.get("CELERY_CONFIG_MODULE") or {})
            except ImportError:
                if not self._silent:
                    raise
                source = {}
            self._loaded = source if isinstance(source, Mapping) else Attributes(source)
        return self._loaded

    def _given(self, name: str, default: Any = None) -> Any:
        """Returns a setting without regard to Celery's default."""
        if name in OVERRIDABLE and name in self._changes:
            return self._changes[name]
        upper = name.upper()
        keys = [self._prefix + upper, self._prefix.lower() + name, name] if self._prefix else [name, upper]
        keys += "CELERY_" + upper, "CELERY_" + upper.removeprefix("TASK_"), "CELERYD_" + upper  # before version 4
        layers = self._changes, self._read(), self._added
        for key in keys:
            for layer in layers:
                if key in layer:
                    return layer[key]
        return default

    def __getitem__(self, name: str) -> Any:
        value = self._given(name, ...)
        return self._defaults[name] if value is ... else value

    def __setitem__(self, name: str, value: Any) -> None:
        self._changes[name] = value

    def __delitem__(self, name: str) -> None:
        del self._changes[name]

    def __iter__(self) -> Iterator[str]:
        loaded = [name for name in self._read() if name.upper().startswith(self._prefix)]
        return iter(dict.fromkeys([*self._defaults, *self._added, *loaded, *self._changes]))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def copy(self) -> dict[str, Any]:
        return dict(self)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self._given(name, self._defaults.get(name))

    def __setattr__(self, name: str, value: Any) -> None:
        (vars(self) if name.startswith("_") else self._changes)[name] = value

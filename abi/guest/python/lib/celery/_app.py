"""The application: its settings and its tasks."""

import os
from collections.abc import Callable, Iterable, Mapping
from importlib import import_module
from typing import Any

from . import _send
from ._task import Task
from .canvas import Signature
from .result import AsyncResult
from .signals import Signal

tasks: dict[str, Task] = {}  # of all applications, since a module is one worker
shared: list[Task] = []  # those that take their base class from the application, which may not exist yet


class Settings(dict[str, Any]):
    """Settings as keys and as attributes. One that is not set is None."""

    def __init__(self) -> None:
        super().__init__(beat_schedule={}, broker_transport_options={})

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        # Django's settings have a prefix, and before version 4 most names had no "task_".
        for key in name, name.upper(), "CELERY_" + name.upper(), "CELERY_" + name.removeprefix("task_").upper():
            if key in self:
                return self[key]
        return None

    def __setattr__(self, name: str, value: Any) -> None:
        self[name] = value


def named(name: Any) -> Any:
    """Returns what "module", "module:name" or "module.name" stands for. Anything but text stands for itself."""
    if not isinstance(name, str):
        return name
    name = name.replace(":", ".")
    module, _, member = name.rpartition(".")
    if module and hasattr(import_module(module), member):
        return getattr(import_module(module), member)
    return import_module(name)


class Celery:
    current: "Celery"  # the latest one
    tasks = tasks
    signature = Signature

    def __init__(self, main: str | None = None, *, broker: Any = None, backend: Any = None, include: Any = None,
                 config_source: Any = None, namespace: str | None = None, task_cls: Any = Task,
                 **settings: Any) -> None:
        Celery.current = self
        self.main = main
        self.Task = named(task_cls)
        self.AsyncResult = AsyncResult
        self.conf = Settings()
        given = {"broker_url": broker, "result_backend": backend, "include": include, **settings}
        self.conf.update({name: value for name, value in given.items() if value is not None})
        self.on_after_configure = Signal("on_after_configure")
        self.on_after_finalize = Signal("on_after_finalize")
        self._source, self._namespace = config_source, namespace
        self._searches: list[tuple[Any, str | None]] = []

    def set_default(self) -> None:
        Celery.current = self

    set_current = set_default

    def config_from_object(self, obj: Any, silent: bool = False, force: bool = False, namespace: Any = None) -> None:
        self._source, self._namespace = obj, namespace or self._namespace

    def config_from_envvar(self, variable_name: str, silent: bool = False, force: bool = False) -> None:
        if variable_name in os.environ or not silent:
            self._source = os.environ[variable_name]

    def autodiscover_tasks(self, packages: Any = None, related_name: str | None = "tasks", force: bool = False) -> None:
        self._searches.append((packages, related_name))

    def add_periodic_task(self, schedule: Any, sig: Signature, *args: Any, name: Any = None, **options: Any) -> None:
        self.conf.beat_schedule[name or repr(sig)] = {"task": sig["task"], "schedule": schedule}

    def task(self, function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
        if function is None:
            return lambda function: self.task(function, **options)
        base = named(options.pop("base", None) or self.Task)
        options["name"] = options.get("name") or f"{function.__module__}.{function.__name__}"
        options["run"] = function if options.pop("bind", False) else staticmethod(function)
        options.update(__module__=function.__module__, __doc__=function.__doc__, __name__=function.__name__)
        return self.register_task(type(function.__name__, (base,), options))

    def register_task(self, task: Any) -> Any:
        task = task() if isinstance(task, type) else task
        task.name = task.name or f"{task.__module__}.{type(task).__name__}"
        tasks[task.name] = task
        return task

    def send_task(self, name: str, args: Any = None, kwargs: Any = None, **options: Any) -> AsyncResult:
        return _send.send(self.conf, name, tasks.get(name), args or (), kwargs or {}, options)

    def _load(self) -> None:
        """Reads the settings and imports the tasks' modules, as a worker does when it starts."""
        django_apps: list[str] = []
        if os.environ.get("DJANGO_SETTINGS_MODULE"):
            named("django.setup")()
            django_apps = [app.name for app in named("django.apps.apps").get_app_configs()]
        self._configure(named(self._source or os.environ.get("CELERY_CONFIG_MODULE") or {}))
        self.on_after_configure.send(self, source=self.conf)
        for modules in self.conf.imports or (), self.conf.include or ():
            for module in [modules] if isinstance(modules, str) else modules:
                import_module(module)
        for packages, related in self._searches:
            discover((packages() if callable(packages) else packages) or django_apps, related)
        for task in shared:
            if not isinstance(task, self.Task):
                type(task).__bases__ = (self.Task,)
                self.Task.__init__(task)
        self.on_after_finalize.send(self)

    def _configure(self, source: Any) -> None:
        prefix = self._namespace.upper() + "_" if self._namespace else ""
        for key in source if isinstance(source, Mapping) else dir(source):
            if key.upper().startswith(prefix) and not key.startswith("_"):
                value = source[key] if isinstance(source, Mapping) else getattr(source, key)
                self.conf.setdefault(key[len(prefix):], value)


def discover(packages: Iterable[str], related: str | None) -> None:
    for package in packages:
        module = f"{package}.{related}" if related else package
        try:
            import_module(module)
        except ModuleNotFoundError as e:
            if not f"{module}.".startswith(f"{e.name}."):  # the module is there, but not what it imports
                raise


class Current:
    """Stands for the latest application."""

    def __getattr__(self, name: str) -> Any:
        return getattr(Celery.current, name)


Celery("default")
current_app = Current()


def shared_task(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    if function is None:
        return lambda function: shared_task(function, **options)
    task = Celery.current.task(function, **options)
    if not options.get("base"):
        shared.append(task)
    return task

"""The application: its settings and its tasks."""

import logging
import os
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, tzinfo
from functools import cached_property
from importlib import import_module
from types import FunctionType
from typing import Any

from _celery import given, named

from . import _send
from ._settings import Settings
from ._task import Task, current_task
from .canvas import Signature
from .exceptions import refuse
from .result import NO_BACKEND, AsyncResult
from .signals import Signal

tasks: dict[str, Task] = {}  # of all applications, since a module is one worker
shared: list[Task] = []  # those that take their base class from the application, which may not exist yet
apps: list["Celery"] = []  # the default one, and those that the top level has made


class Celery:
    current: "Celery"
    tasks = tasks
    task_cls: Any = Task

    def __init__(self, main: str | None = None, *, broker: Any = None, backend: Any = None, include: Any = None,
                 config_source: Any = None, namespace: str | None = None, task_cls: Any = None, changes: Any = None,
                 set_as_current: bool = True, strict_typing: bool = True, **settings: Any) -> None:
        self.main = main
        self.task_cls = task_cls or self.task_cls
        self.strict_typing = strict_typing
        self.AsyncResult = AsyncResult
        self.conf = Settings()
        self.conf._use(config_source, namespace)
        self.conf.update(changes or {}, **given(broker_url=broker, result_backend=backend, include=include, **settings))
        if not hasattr(self, "on_configure"):  # a subclass may have a method instead
            self.on_configure: Any = Signal("on_configure")
        self.on_after_configure = Signal("on_after_configure")
        self.on_after_finalize = Signal("on_after_finalize")
        self._searches: list[tuple[Any, str | None]] = []
        if not current_task:
            apps.append(self)
        if set_as_current:
            self.set_current()
        self.on_init()

    def on_init(self) -> None:
        """For subclasses to override."""

    @cached_property
    def Task(self) -> Any:
        return named(self.task_cls)

    @property
    def current_task(self) -> Any:
        return current_task.task

    current_worker_task = current_task

    @property
    def timezone(self) -> tzinfo:
        zone = self.conf.timezone or self.conf.TIME_ZONE or UTC
        found: tzinfo = named("zoneinfo.ZoneInfo")(zone) if isinstance(zone, str) else zone
        return found

    def now(self) -> datetime:
        return datetime.now(self.timezone)

    def set_default(self) -> None:
        Celery.current = self

    set_current = set_default

    def config_from_object(self, obj: Any, silent: bool = False, force: bool = False, namespace: Any = None) -> None:
        self.conf._use(obj, namespace, silent)

    def config_from_envvar(self, variable_name: str, silent: bool = False, force: bool = False) -> None:
        if variable_name in os.environ or not silent:
            self.conf._use(os.environ[variable_name])

    def add_defaults(self, defaults: Any) -> None:
        self.conf._added.update(defaults() if callable(defaults) else defaults)

    def signature(self, *args: Any, **options: Any) -> Signature:
        return Signature(*args, **options | {"app": self})

    def gen_task_name(self, name: str, module: str) -> str:
        return f"{module}.{name}"

    def autodiscover_tasks(self, packages: Any = None, related_name: str | None = "tasks", force: bool = False) -> None:
        self._searches.append((packages, related_name))

    def add_periodic_task(self, schedule: Any, sig: Signature, *args: Any, name: Any = None, **options: Any) -> None:
        self.conf.beat_schedule[name or repr(sig)] = {"task": sig["task"], "schedule": schedule}

    def task(self, function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
        if function is None:
            return lambda function: self.task(function, **options)
        base = named(options.pop("base", None) or self.Task)
        options["name"] = options.get("name") or self.gen_task_name(function.__name__, function.__module__)
        bind = options.pop("bind", False)
        options["run"] = options["__wrapped__"] = function if bind else staticmethod(function)
        if head := head_of(function):
            options["__header__"] = head if bind else staticmethod(head)
        options.update(__module__=function.__module__, __doc__=function.__doc__, __name__=function.__name__)
        return self.register_task(type(function.__name__, (base,), options))

    def register_task(self, task: Any) -> Any:
        task = task() if isinstance(task, type) else task
        task.name = task.name or self.gen_task_name(type(task).__name__, task.__module__)
        task._app = None if self is apps[0] else self
        tasks[task.name] = task
        return task

    def send_task(self, name: str, args: Any = None, kwargs: Any = None, **options: Any) -> AsyncResult:
        return _send.send(self.conf, name, tasks.get(name), args or (), kwargs or {}, options)

    def _load(self, django_apps: list[str]) -> None:
        """Imports the tasks' modules, as a worker does when it starts."""
        self.conf._loaded = None  # the first read may have come while Django's settings were half imported
        if isinstance(self.on_configure, Signal):
            self.on_configure.send(self)
        else:
            self.on_configure()
        self.on_after_configure.send(self, source=self.conf)
        for modules in self.conf.imports or (), self.conf.include or ():
            for module in [modules] if isinstance(modules, str) else modules:
                import_module(module)
        for packages, related in self._searches:
            discover((packages() if callable(packages) else packages) or django_apps, related)

    def _finalize(self) -> None:
        for task in shared:
            if not isinstance(task, self.Task):
                type(task).__bases__ = (self.Task,)
                self.Task.__init__(task)
        self.on_after_finalize.send(self)


refuse(Celery, "control", "use guesthand cancel, pause and status, or let a task check whether it is still wanted")
refuse(Celery, "amqp broker_connection connection connection_for_read connection_for_write connection_or_acquire "
       "events pool producer_or_acquire producer_pool", "only the host talks to the broker; use delay or send_task")
refuse(Celery, "backend GroupResult", NO_BACKEND)
refuse(Celery, "Beat Worker start steps user_options worker_main", "the host is the worker")


def head_of(function: Any) -> Any:
    """Returns a function with the same parameters that does nothing, or None. inspect would cost much more."""
    if not isinstance(function, FunctionType):
        return None
    code, empty = function.__code__, (lambda: None).__code__
    starred = code.co_flags & 12  # *args and **kwargs
    head = FunctionType(empty.replace(
        co_argcount=code.co_argcount, co_kwonlyargcount=code.co_kwonlyargcount, co_nlocals=code.co_nlocals,
        co_posonlyargcount=code.co_posonlyargcount, co_varnames=code.co_varnames, co_qualname=function.__name__,
        co_flags=empty.co_flags | starred), {}, argdefs=function.__defaults__)
    head.__kwdefaults__ = function.__kwdefaults__
    return head


def discover(packages: Iterable[str], related: str | None) -> None:
    for package in packages:
        module = f"{package}.{related}" if related else package
        try:
            import_module(module)
        except ModuleNotFoundError as e:
            if not f"{module}.".startswith(f"{e.name}."):  # the module is there, but not what it imports
                raise
            if e.name != module or not related:
                logging.warning("autodiscover_tasks names %s, which the module lacks; use build --include", package)


class Current:
    """Stands for the current application."""

    def __getattr__(self, name: str) -> Any:
        return getattr(Celery.current, name)


Celery("default")
current_app = Current()


def shared_task(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    if function is None:
        return lambda function: shared_task(function, **options)
    task = Celery.current.task(function, **options)
    task._app = None
    if not options.get("base"):
        shared.append(task)
    return task

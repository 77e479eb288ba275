"""Starts Django as Celery's worker does. Its checks import the URLs, views and template tags, and with them tasks and
receivers that nothing else imports."""

import builtins
import logging
import os
import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from types import ModuleType
from typing import Any

from guesthand import _run

from . import named

SKIPPED = "the module may lack tasks and receivers that only URLs, views or template tags import"


def setup() -> list[str]:
    """Returns the names of the installed apps."""
    named("django.setup")()
    for folder in folders():
        if not os.path.isdir(folder):
            logging.warning("Django's settings name the folder %s, which the module lacks; "
                            "if it has templates or translations, use build --include", folder)
    return [app.name for app in named("django.apps.apps").get_app_configs()]


def folders() -> list[str]:
    """Returns where the project keeps templates and translations outside its apps."""
    settings = named("django.conf.settings")
    templates = [folder for engine in settings.TEMPLATES for folder in engine.get("DIRS", ())]
    return ["/" + os.path.abspath(folder).lstrip("/") for folder in (*templates, *settings.LOCALE_PATHS)]


def run_checks() -> None:
    """Celery ignores what the checks find. Here, even one that crashes does not stop the tasks."""
    if os.environ.get("CELERY_SKIP_CHECKS"):
        return
    lenient = LenientImport()
    vars(builtins)["__import__"] = lenient
    try:
        import_project()
    finally:
        lenient.active = False
        if vars(builtins)["__import__"] is lenient:
            builtins.__import__ = lenient.real


def import_project() -> None:
    needless = {"models", "commands"}  # Django's own checks of these are slow, and import nothing of the project
    urls = getattr(named("django.conf.settings"), "ROOT_URLCONF", None)
    if isinstance(urls, str) and not attempt(urls, partial(import_module, urls)):
        needless.add("urls")
    checks = named("django.core.checks.registry.registry").get_checks()
    for check in sorted(checks, key=repr):
        if needless.isdisjoint(check.tags) or not check.__module__.startswith("django."):
            attempt(getattr(check, "__name__", "a check"), partial(check, app_configs=None, databases=None))


def attempt(name: str, step: Callable[[], object]) -> bool:
    try:
        step()
    except MemoryError:
        raise
    except (Exception, SystemExit) as e:
        logging.warning("Django's checks stopped in %s: %s; %s. Name their modules in Celery's setting imports",
                        name, _run.describe(_run.chain(e)), SKIPPED)
        return False
    return True


class LenientImport:
    """Lets the project's views import a package that cannot load here, such as one in C. Each use of it fails."""

    def __init__(self) -> None:
        self.real = builtins.__import__
        self.active = True

    def __call__(self, name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:
        try:
            return self.real(name, globals, locals, fromlist, level)
        except (ImportError, NotImplementedError, OSError) as e:
            import _absent
            frame = sys._getframe(1)
            file = frame.f_code.co_filename  # the project's own are relative
            if not self.active or file.startswith(("/", "<")) or _absent.expected(frame):
                raise
            why = _run.said(e)
            logging.warning("%s imports %s, which cannot load, so a task that uses it fails: %s", file, name, why)
            module = ModuleType(name)
            vars(module)["__getattr__"] = lambda attribute: _absent.member(name, attribute, why)
            return module


def close_spent_connections() -> None:
    """Celery closes all after each task. The host pools them, so only a broken one or one with a cursor must go."""
    for connection in named("django.db.connections").all():
        if connection.errors_occurred or getattr(connection, "_named_cursor_idx", 0):
            connection.close()

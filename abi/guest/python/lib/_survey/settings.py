"""Finds the servers and folders that a started application names. No password leaves it."""

import os
import re
import sys
from collections.abc import Iterator
from importlib import import_module
from types import ModuleType
from typing import Any

import _log_files

from .found import add, found, obstacle
from .lenient import source

PORTS = {"redis": 6379, "rediss": 6379, "mongodb": 27017, "mysql": 3306}
ON_DISK = "django.core.files.storage.FileSystemStorage"
MAX_DEPTH = 4  # of a setting

url = re.compile(r"(\w+)://(?:[^/]*@)?([\w.-]+)(?::(\d+))?(?:[/?][^@]*)?").fullmatch
CONSTANT = r"""(?:["']([\w.:-]+)["']|(settings\.)?([A-Z_]+)) *[,)\n]"""


def absolute(folder: Any) -> str:
    return "/" + str(os.path.abspath(folder)).lstrip("/")


def find_folders() -> None:
    found["folders"] = import_module("_celery.django").folders()


def find_queues() -> None:
    """Finds the queues that calls such as apply_async name with a constant, also by way of a variable."""
    for module in list(sys.modules.values()):
        scope = vars(module) if type(module) is ModuleType else {}
        code = source(str(scope.get("__file__"))[1:]).decode(errors="replace")
        if "queue=" not in code:
            continue
        targets = "|".join({"queue", *re.findall(r"\bqueue=([a-z_]+) *[,)\n]", code)})
        for literal, is_setting, name in re.findall(rf"\b(?:{targets}) ?= ?{CONSTANT}", code):
            value = getattr(scope.get("settings"), name, None) if is_setting else scope.get(name)
            if queue := literal or (type(value) is str and value):
                add("queues", queue)


def describe() -> None:
    for folder, place in _log_files.folders.items():
        has_more = any(path.startswith(folder + "/") for path in (*_log_files.logs, *_log_files.folders))
        if not has_more:
            obstacle(place, f"the start makes the folder {folder}, which the handler lacks",
                     "if a job uses it, grant it with the handler's key folders")
    conf = sys.modules.get("django.conf")
    if conf and conf.settings.configured:
        settings = conf.settings._wrapped  # the outer object checks some values
        describe_django({name: getattr(settings, name) for name in dir(settings) if name.isupper()})
    elif not {"psycopg", "psycopg2", "pg8000"}.isdisjoint(sys.modules):
        add("databases", "")


def tables(setting: Any) -> list[dict[str, Any]]:
    """A setting whose statement has failed is a stand-in."""
    return [table for table in setting.values() if type(table) is dict] if type(setting) is dict else []


def text(value: Any) -> str:
    return str(value) if type(value) in (str, int) or issubclass(type(value), os.PathLike) else ""


def strings(value: Any, depth: int = 0) -> Iterator[str]:
    if type(value) is str:
        yield value
    elif type(value) in (dict, list, tuple) and depth < MAX_DEPTH:
        for item in value.values() if type(value) is dict else value:
            yield from strings(item, depth + 1)


def describe_django(settings: dict[str, Any]) -> None:
    for database in tables(settings["DATABASES"]):
        engine, host = text(database.get("ENGINE")), text(database.get("HOST"))
        if "postg" in engine:
            add("databases", "" if host.startswith("/") else host)
        elif "mysql" in engine:
            add("servers", f"{host or 'localhost'}:{text(database.get('PORT')) or PORTS['mysql']}")
    others = [value for name, value in settings.items() if "BROKER" not in name and not name.startswith("CELERY")]
    for match in filter(None, map(url, strings(others))):
        if match[1] in PORTS:
            add("servers", f"{match[2]}:{match[3] or PORTS[match[1]]}")
    if found.get("mail") and "smtp" in text(settings["EMAIL_BACKEND"]) and text(settings["EMAIL_HOST"]):
        add("servers", f"{text(settings['EMAIL_HOST'])}:{text(settings['EMAIL_PORT']) or 25}")
    for storage in tables(settings.get("STORAGES")):
        folder = text(storage.get("OPTIONS", {}).get("location")) or text(settings["MEDIA_ROOT"])
        if storage.get("BACKEND") == ON_DISK and folder:
            add("written", absolute(folder))

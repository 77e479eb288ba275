"""Starts an application for `guesthand build`, and describes it. Such a module never gets a real message. Its one
result is the JSON that host/internal/build/python/dryrun.go reads."""

import io
import json
import os
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import _adapters
import _draws
import _guesthand as host
import guesthand
from _null import Null
from guesthand import _run

from . import failure, lenient, optional, reach, settings
from .found import found, obstacle


def start(load: Callable[[], object]) -> Callable[[], int]:
    """Takes the place of the start. `load` runs the top level, and finds the handler."""
    silence()
    request = json.loads(guesthand.section("python.survey") or "")
    if request["find"] == "failure":
        find_failure(load)
    elif request["find"] == "folders":
        lenient.install()
        find_folders(request["script"])
    else:
        lenient.install()
        if not lenient.attempt(lambda: describe(load(), request["with_tasks"])) and _adapters.celery_worker():
            obstacle("", "the start cannot go on after these errors, so the tasks are not known",
                     "correct the errors, and build again")
        lenient.attempt(settings.describe)
        found["lacking"] = optional.lacking()
    text = json.dumps(found)
    return lambda: 0 if host.result_write(text) >= 0 else 1


def silence() -> None:
    """The real start prints the same lines."""
    host.log = lambda level, text: 0
    sys.stdout = sys.stderr = io.TextIOWrapper(Null(), "utf-8", "replace")


def find_failure(load: Callable[[], object]) -> None:
    try:
        load()
    except (Exception, SystemExit) as e:
        found["failure"] = failure.facts(_run.chain(e))


def find_folders(script: str) -> None:
    if "DJANGO_SETTINGS_MODULE" not in os.environ:
        lenient.attempt(lambda: __import__(script))
    lenient.attempt(settings.find_folders)


def describe(handle: object, with_tasks: dict[str, str]) -> None:
    """with_tasks has the modules that seem to define tasks, by their files."""
    for site in _draws.unsafe_sites():
        found["draws"].append(" ".join(reversed(_draws.lines(site))).split())
    worker = _adapters.celery_worker()
    if worker and reach.full_name(handle).startswith(("celery.", "_celery.")):  # else the script only sends tasks
        describe_tasks(worker.describe())
        settings.find_queues()
        imported = {vars(module).get("__file__") for module in sys.modules.values() if type(module) is ModuleType}
        for file, name in with_tasks.items():
            if name not in sys.modules and "/" + file not in imported:
                obstacle(file, f"the start does not import {name}, so its tasks are unknown",
                         "if they get messages, add it to Celery's setting imports")


def describe_tasks(celery: dict[str, Any]) -> None:
    found["broker"] = str(celery["broker"] or "").partition(":")[0]
    found["backend"] = str(celery["backend"] or "").partition(":")[0]
    found["queues"] += celery["queues"]
    graph = reach.Graph(celery["refused_names"])
    for task in sorted(celery["tasks"], key=lambda task: task["name"]):
        name, function = task["name"], reach.unwrap(task["function"])
        code = function and function.__code__
        where = f"{code.co_filename.lstrip('/')}:{code.co_firstlineno}" if code else ""
        found["jobs"].append({"name": name, "queue": task["queue"], "where": where})
        if task["refused"]:
            obstacle(where, task["refused"], "change the task, or leave it to Celery's worker", name)
        elif function:
            for use in graph.obstacles(function):
                obstacle(*use, name)
    found["http"] = graph.makes_requests
    found["mail"] = graph.sends_mail

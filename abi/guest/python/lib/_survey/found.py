"""Holds the result of the survey."""

from typing import Any

MAX_OBSTACLES = 200

Remedy = str | dict[str, Any]  # a text, or the facts of an exception, for which build knows the remedy

found: dict[str, Any] = {
    "jobs": [], "obstacles": [], "draws": [], "required": [], "optional": [],
    "queues": [], "databases": [], "servers": [], "written": [],
}


def obstacle(where: str, what: str, remedy: Remedy, *jobs: str) -> None:
    for known in found["obstacles"]:
        if known["what"] == what:
            known["jobs"] += [job for job in jobs if job not in known["jobs"]]
            return
    if len(found["obstacles"]) < MAX_OBSTACLES:
        key = "remedy" if isinstance(remedy, str) else "exception"
        found["obstacles"].append({"where": where, "what": what, key: remedy, "jobs": list(jobs)})


def add(key: str, value: str) -> None:
    if value not in found[key]:
        found[key].append(value)

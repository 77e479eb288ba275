"""Runs a chord that a task starts as a cohort of the host, whose count is exact after crashes.

Every message that leads to a result for the chord joins the cohort: its header's tasks, the rest of their chains, their
replacements, and the closing messages of chords within. The closing message collects the results and starts the body.
A chord from a producer has no cohort, and Celery's result backend counts it."""

import re
from typing import Any

import guesthand

from .. import named
from ..wire import CHORD, decode, encode, header
from . import Run, around, new_id

CLOSING_TASK = "celery.chord_close"
GROUP = re.compile(r'"group_id":"([^"]+)"')


def membership(group: str | None, following: Any) -> dict[str, str]:
    """Returns the headers by which a task joins the innermost chord that waits for it or for what follows it."""
    run = Run.current
    if not run or not run.cohorts:
        return {}
    groups = {group, *GROUP.findall(encode(following))}
    for known in reversed(run.cohorts):
        if known in groups:
            return {CHORD: known, "Guesthand-Cohort": run.cohorts[known]}
    return {}


def begin(run: Run) -> None:
    if (group := header(CHORD)) and run.message.cohort:
        run.cohorts[group] = run.message.cohort


def has_cohort(group: str) -> bool:
    return Run.current is not None and group in Run.current.cohorts


def adapt(backend: Any) -> Any:
    def unless_cohort(real: Any, group: str, *args: Any) -> Any:
        return None if has_cohort(group) else real(group, *args)

    def fail_chain(real: Any, *args: Any, **options: Any) -> None:
        if header(CHORD):  # Celery asks only so that it does not count a task twice
            backend.get_state = lambda task_id: "PENDING"
        try:
            real(*args, **options)
        finally:
            vars(backend).pop("get_state", None)

    around(backend, "ensure_chords_allowed", lambda real: None if Run.current else real())
    around(backend, "apply_chord", open_cohort)
    around(backend, "set_chord_size", unless_cohort)
    around(backend, "add_to_chord", unless_cohort)
    around(backend, "on_chord_part_return", return_part)
    if hasattr(backend, "_fail_chain"):
        around(backend, "_fail_chain", fail_chain)
    return backend


def open_cohort(real: Any, header_result: Any, body: Any, **options: Any) -> None:
    run = Run.current
    if not run:
        real(header_result, body, **options)
        return
    group, results = header_result
    headers = {"task": CLOSING_TASK, "id": new_id(), "root_id": run.root_id} | membership(None, body)
    job = header("Guesthand-Job") or run.task  # it leads to this module
    run.cohorts[group] = guesthand.open_cohort(run.message.queue, job, encode([[ids_of(results), body], {}]),
                                               name=f"chord for {body['task']}", headers=headers)


def ids_of(results: Any) -> list[Any]:
    return [ids_of(result.results) if hasattr(result, "results") else result.id for result in results]


def return_part(real: Any, request: Any, state: str, result: Any, **options: Any) -> None:
    if not has_cohort(request.group):
        real(request, state, result, **options)
    elif Run.current and state == "SUCCESS":  # the cohort knows of a failure by itself
        Run.current.output["part"] = [request.id, result.as_tuple() if is_result(result) else result]


def is_result(value: Any) -> bool:
    return isinstance(value, named("celery.result.ResultBase"))


def collect(cohort: dict[str, Any], ids: list[Any]) -> list[Any]:
    """Returns the results in the order of the header, and then the ones from add_to_chord."""
    error = named("celery.exceptions.ChordError")
    parts = {}
    for member in guesthand.cohort_members(cohort["id"]):
        if member.state != "succeeded":
            why = member.error or "the cohort is " + cohort["state"]
            raise error(f"Dependency {member.id} is {member.state}: {why}")
        if part := decode(member.result or b"{}").get("part"):
            parts[part[0]] = part[1]

    def take(wanted: Any) -> Any:
        if isinstance(wanted, list):
            return [take(one) for one in wanted]
        if wanted not in parts:
            raise error(f"Dependency {wanted} has ended without a result")
        return parts.pop(wanted)
    return [*take(ids), *parts.values()]


def close(task: Any, ids: list[Any], body: Any) -> None:
    cohort = Run.current.message.ended_cohort if Run.current else None
    if not cohort:
        raise guesthand.Permanent(f"only the end of a cohort can start {CLOSING_TASK}")
    body = task.app.signature(body)
    try:
        results = collect(cohort, ids)
    except named("celery.exceptions.ChordError") as e:
        task.backend.chord_error_from_stack(body, e)
        raise
    body.delay(results)


def install(app: Any) -> None:
    app.task(close, name=CLOSING_TASK, base=named("celery.Task"), bind=True, shared=False, ignore_result=True)

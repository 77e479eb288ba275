"""Runs a chord that a task starts as a cohort of the host, whose count is exact after crashes.

Every message that leads to a result for the chord joins the cohort: its header's tasks, the rest of their chains, their
replacements, and the closing messages of chords within. The closing message collects the results and starts the body.
A chord from a producer has no cohort. The host counts it in Celery's result backend, after its verdict on a run."""

import re
from functools import partial
from typing import Any

import guesthand

from .. import named, timing
from ..wire import CHORD, decode, encode, header
from . import Run, around, new_id
from .results import host_counts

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
        if header(CHORD) or host_counts(backend):  # Celery asks only so that it does not count a task twice
            backend.get_state = lambda task_id: "PENDING"
        try:
            real(*args, **options)
        finally:
            vars(backend).pop("get_state", None)

    around(backend, "ensure_chords_allowed", lambda real: None if Run.current else real())
    around(backend, "apply_chord", open_cohort)
    # In a run, the group is a cohort, or a part of another chord whose size includes it.
    around(backend, "set_chord_size", lambda real, *args: None if Run.current else real(*args))
    around(backend, "add_to_chord", unless_cohort)
    around(backend, "on_chord_part_return", partial(return_part, backend))
    if hasattr(backend, "_fail_chain"):
        around(backend, "_fail_chain", fail_chain)
    if hasattr(backend, "_handle_group_chord_error"):
        around(backend, "_handle_group_chord_error", fail_group)
    return backend


def fail_group(real: Any, *args: Any, **options: Any) -> Any:
    """Celery also revokes the tasks of a body that is a group. That would be refused here, and they were never sent."""
    kind = named("celery.result.GroupResult")
    kind.revoke = lambda *args, **options: None
    try:
        return real(*args, **options)
    finally:
        del kind.revoke


def open_cohort(real: Any, header_result: Any, body: Any, **options: Any) -> None:
    run = Run.current
    if not run:
        real(header_result, body, **options)
        return
    group, results = header_result
    headers = {"task": CLOSING_TASK, "id": new_id(), "root_id": run.root_id} | membership(None, body)
    if timing.at_once():
        headers["Guesthand-Send"] = "now"
    else:
        run.unsent = True
    job = header("Guesthand-Job") or run.task  # it leads to this module
    run.cohorts[group] = guesthand.open_cohort(run.message.queue, job, encode([[ids_of(results), body], {}]),
                                               name=f"chord for {body['task']}", headers=headers)


def ids_of(results: Any) -> list[Any]:
    return [ids_of(result.results) if hasattr(result, "results") else result.id for result in results]


def return_part(backend: Any, real: Any, request: Any, state: str, result: Any, **options: Any) -> None:
    run = Run.current
    if run and has_cohort(request.group):
        if state == "SUCCESS":  # the cohort knows of a failure by itself
            run.output["part"] = [request.id, result.as_tuple() if is_result(result) else result]
    elif not run or not host_counts(backend):
        real(request, state, result, **options)
    elif request.group and request.id:
        run.output.setdefault("parts", []).append({
            "key": backend.get_key_for_group(request.group).decode(), "id": request.id, "index": request.group_index,
            "entry": backend.encode([1, request.id, state, backend.encode_result(result, state)]),
            "unordered": not backend._chord_zset, "body": request.chord,
            "seconds": int(getattr(backend, "chord_expires", backend.expires) or 0)})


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


def unlock(app: Any, real: Any, group: str, body: Any, *args: Any, **options: Any) -> Any:
    """Starts the body of a producer's chord. If the host has counted the chord, the message has all results."""
    if "entries" not in options:
        return real(group, body, *args, **options)
    backend, body = app.backend, app.signature(body)
    try:
        results = [backend._unpack_chord_result(entry, backend.decode) for entry in options["entries"]]
    except named("celery.exceptions.ChordError") as e:
        backend.chord_error_from_stack(body, e)
        return None
    if options["saved"]:  # the header has groups within, and their results are lists
        by_id = {backend.decode(entry)[1]: result for entry, result in zip(options["entries"], results, strict=True)}
        saved = named("celery.result.result_from_tuple")(backend.decode(options["saved"])["result"], app)
        results = arrange(ids_of(saved.results), by_id)
    body.delay(results)
    return None


def arrange(ids: list[Any], by_id: dict[str, Any]) -> list[Any]:
    return [arrange(one, by_id) if isinstance(one, list) else by_id[one] for one in ids]


def install(app: Any) -> None:
    around(app.tasks["celery.chord_unlock"], "run", partial(unlock, app))
    app.task(close, name=CLOSING_TASK, base=named("celery.Task"), bind=True, shared=False, ignore_result=True)

"""Passes tasks on to Celery's own workers, for example because they need a package that cannot run in a handler."""

from fnmatch import fnmatchcase

import guesthand

from ..wire import CHORD, PRIORITY, decode, encode, header, header_lines, header_values, parts
from . import Run
from .transport import needed

SETTING = "CELERY_LEAVE"


def queue_for(task: str) -> str | None:
    """Returns the queue that the setting names for a task."""
    for rule in (guesthand.config(SETTING) or "").replace(",", " ").split():
        pattern, _, queue = rule.partition("=")
        if not pattern or not queue:
            raise guesthand.Retry(f'{SETTING} has "{rule}"; write TASK=QUEUE, as in "tasks.scan=legacy"')
        if fnmatchcase(task, pattern):
            return queue
    return None


def forward(message: guesthand.Message, task: str, queue: str) -> None:
    """Sends the task with its id and its workflow, so that the worker stores its result and starts what follows."""
    if queue == message.queue:
        raise guesthand.Permanent(f"{SETTING} leaves {task} to Celery's workers on this queue, so hosts must not "
                                  f"read it; run guesthand pause {queue}, and send the task again")
    if header(CHORD):
        raise guesthand.Permanent(f"{SETTING} leaves {task} to Celery's workers, but only hosts can count a chord "
                                  f"that a task has started; add that task to {SETTING} too")
    args, kwargs, embed = parts(message.payload)
    run = Run(task, message, args, kwargs, b"")
    stamps = header_values().get("stamps") or decode((run.stamps or "{}").encode())
    kept = "id", "root_id", "parent_id", "group", "shadow", "expires", "timelimit", "ignore_result"
    headers = run.headers | {name: getattr(run, name) for name in kept} | {
        "task": task, "retries": int(header("retries") or 0), "stamps": stamps, "stamped_headers": list(stamps),
        "group_index": None if run.group_index == "" else run.group_index,
        "replaced_task_nesting": int(run.replaced_task_nesting or 0)}
    lines = header_lines(needed(headers))
    if priority := header(PRIORITY):
        lines[PRIORITY] = priority
    guesthand.send(queue, task, encode([args, kwargs, embed or {}]), headers=lines)

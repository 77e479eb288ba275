"""Turns the start of a task into a follow-up message, or into a retry of the current one."""

import logging
import re
from typing import Any

import guesthand

from . import NotSupported, timing
from .request import PROTOCOL, Request
from .wire import encode, header, header_lines, parts, seconds_until

MAX_STATE = 4 << 10  # bytes that a message can take along to its next run

not_in_name = re.compile(r"[^a-z0-9_-]")  # of one of the host's queues


def host_queue(name: str) -> str:
    return not_in_name.sub("-", name.lower())


def publish(request: Request | None, queue: str, body: Any, headers: dict[str, Any], when: Any, ours: bool,
            lines: dict[str, str] | None = None) -> bool:
    """`request` is that of the running task. `ours` says that this module has the new task. `lines` are headers
    that the task does not see. It returns True if the task has to wait for the end of this run."""
    queue = host_queue(queue)
    is_retry = request is not None and request.retrying and headers["task"] == request.task and "retries" in headers
    if request and is_retry and retry_in_place(request, queue, body, headers):
        return True
    at_once = not is_retry and timing.at_once()
    if at_once:
        lines = (lines or {}) | {"Guesthand-Send": "now"}
    guesthand.send(queue, job_for(headers["task"]) if ours else headers["task"], encode(body),
                   headers=header_lines(headers) | (lines or {}), delay=max(0, seconds_until(when or 0)))
    if request:
        request.sent += 1
        request.resent |= is_retry
        request.unsent |= not at_once
    if at_once:
        timing.flush(request)
    return not at_once


def job_for(task: str) -> str:
    """If messages name this module as their job, the queue may know nothing of the tasks' names."""
    job = guesthand.attribute("job")
    return job if job and header("Guesthand-Job") == job else task


def check_serializer(serializer: str | None, task: str) -> None:
    if serializer not in (None, "json"):
        raise NotSupported(f"the serializer {serializer}", f'use "json" for {task}, also in the producer')


def durable() -> bool:
    return guesthand.attribute("durable") == "1"


def retry_in_place(request: Request, queue: str, body: Any, headers: dict[str, Any]) -> bool:
    """Stores what a retry changes in the message's state, so that the message keeps its history. It returns False if
    only a new message can carry that."""
    message = request.message
    if queue != message.queue:
        return False
    wanted = {"headers": {name: value for name, value in headers.items() if name not in PROTOCOL},
              "expires": headers.get("expires"), "timelimit": headers.get("timelimit", [None, None])}
    changes = {key: value for key, value in wanted.items() if encode(value) != encode(request.as_sent(key))}
    state = encode([*body[:2], changes])
    if state == (message.state.decode() or encode([*parts(message.payload)[:2], {}])):
        return True
    if durable() and not request.restarts:  # with a new state, it would repeat its requests
        logging.warning("the handler is durable, so the retry goes on with the first arguments and headers; "
                        "to begin again with others, pass them to retry")
        return True
    if len(state) > MAX_STATE:
        return False
    message.state = state
    return True

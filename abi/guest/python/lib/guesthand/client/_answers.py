"""The answers of the calls for a product's backend. They are the JSON of docs/reference/api.md, with times as text."""

from __future__ import annotations

from typing import TypedDict


class Version(TypedDict):
    """The version of a handler that serves."""

    job: str
    version: int
    digest: str


class Schedule(TypedDict, total=False):
    """The state of a schedule. It lacks the keys that have no value, and in a list the last two."""

    schedule: str
    times: str
    queue: str
    job: str
    customer: str
    stored: bool
    next: str
    last: str
    paused: str
    message: str
    outcome: str
    held: str
    upcoming: list[str]
    warnings: list[str]


class TrialLine(TypedDict):
    after_ms: int
    level: str
    text: str


class TrialRequest(TypedDict):
    method: str
    url: str
    status: int
    error: str
    duration_ms: float


class TrialSend(TypedDict):
    queue: str
    job: str
    delay_ms: int
    headers: dict[str, list[str]]
    payload: str
    payload_base64: str


class Trial(TypedDict):
    """What a draft has done. None of its sends was sent."""

    outcome: str
    cause: str
    error: str
    stack: str
    result: str
    result_base64: str  # in place of a result that is not UTF-8
    duration_ms: float
    log: list[TrialLine]
    requests: list[TrialRequest]
    more_requests: int  # that the list leaves out
    sends: list[TrialSend]


class LogLine(TypedDict):
    time: str
    level: str
    text: str
    queue: str
    job: str
    id: str
    attempt: int


class Logs(TypedDict, total=False):
    """The newest lines, the oldest first. silent and missing say why some may be missing."""

    items: list[LogLine]
    more: bool
    silent: list[str]
    missing: list[str]


class Use(TypedDict, total=False):
    day: str
    queue: str
    job: str
    customer: str
    plan: str
    life: str  # tells apart the customers that have had one name
    erased: bool  # the name has another customer now
    runs: int
    cpu_ms: float


class Usage(TypedDict, total=False):
    """Processor time. Before you bill, check that it has none of the last three keys."""

    since: str
    until: str
    items: list[Use]
    total: Use
    silent: list[str]
    unshared: list[str]
    cut_short: list[dict[str, str]]


class Customer(TypedDict, total=False):
    customer: str
    handlers: list[str]
    plans: list[str]
    paused: str
    paused_partly: bool  # the pause leaves some of its jobs running
    waiting: int  # messages
    waiting_bytes: int
    dead: int
    runs: int
    cpu_ms: float


class Customers(TypedDict, total=False):
    items: list[Customer]
    silent: list[str]


class Erased(TypedDict, total=False):
    """notes say what stays, and silent names the hosts that erase their part only when they return."""

    customer: str
    handlers: list[str]
    notes: list[str]
    silent: list[str]


class Holdings(Erased):
    """What an erasure would delete. runs counts the runs in the hosts' ledgers, and history those in the history."""

    secrets: int
    values: int
    schedules: int
    waiting: int
    dead: int
    results: int
    runs: int
    history: int


# from is the plan before the move. lowered has a text for each setting that gets the new plan's value.
MovedHandler = TypedDict("MovedHandler", {"job": str, "from": str, "lowered": list[str]}, total=False)


class PlanChange(TypedDict, total=False):
    """The move of a customer to a plan, which has no room for the held schedules."""

    customer: str
    plan: str
    handlers: list[MovedHandler]
    held_schedules: list[str]
    notes: list[str]


class Run(TypedDict, total=False):
    """One attempt at a message. Its log, and a result over 4 KiB, are only there if you ask for its id."""

    id: str
    queue: str
    job: str
    customer: str
    attempt: int
    outcome: str
    cause: str
    error: str
    digest: str
    started: str | None
    finished: str | None
    cpu_ms: float
    log: str
    result: str
    result_base64: str  # in place of a result that is not UTF-8


class Runs(TypedDict, total=False):
    """The newest runs, the newest first. silent and missing say why some may be missing."""

    items: list[Run]
    silent: list[str]
    missing: list[str]


class DeadLetter(TypedDict, total=False):
    entry: str  # names it within its queue; several dead letters may have the same id
    id: str
    queue: str
    job: str
    reason: str
    outcome: str
    cause: str
    attempt: int
    replays: int
    enqueued: str
    died: str
    headers: dict[str, list[str]]
    payload: str
    payload_base64: str  # in place of a payload that is not UTF-8

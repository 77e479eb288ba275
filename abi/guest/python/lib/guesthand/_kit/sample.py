"""Runs a sample: its entry answers the handler's calls, and says how the run must end."""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

from .. import Headers, HostError, testing
from ..testing import Run, Sent, _bytes, _refusal, absent, host, not_granted
from .expected import FILE, Call, entry_of, milliseconds, read
from .wire import REMEDY, UNAVAILABLE

SHOWN = 500  # bytes of a body


def listed(folder: Path) -> list[Path]:
    files = sorted(f for f in folder.iterdir() if not (f.is_dir() or f.name == FILE or f.name.startswith(".")))
    for name in read(folder).keys() - {file.name for file in files}:
        raise ValueError(f"{folder / FILE} names {name}, which does not exist")
    return files


def shown(body: bytes) -> str:
    return body[:SHOWN].decode(errors="replace")


class StandIn:
    """Answers the calls that an entry lists. Its methods take the place of the host's."""

    def __init__(self, entry: dict[str, Any]) -> None:
        self.left: dict[str, list[Call]] = {name: [call for call in entry[name] if not call.is_message]
                                            for name in ("http", "kv", "send", "signal") if name in entry}
        self.refusals: list[Call] = [call for call in entry.get("send", ()) if call.is_message and call.error]
        self.unexpected = ""
        self.lock = threading.Lock()

    def take(self, capability: str, name: str, target: str, body: bytes) -> Call:
        with self.lock:
            fitting = [call for call in self.left[capability]
                       if call.name.lower() in ("", name.lower()) and call.target in target and call.has_body(body)]
            if not fitting:
                self.unexpected = self.unexpected or f"{name} {target} {shown(body)}".rstrip()
                raise _refusal(f"{name} {target}", UNAVAILABLE, f"{FILE} has no response for this request")
            best = max(fitting, key=lambda call: len(call.target))
            self.left[capability].remove(best)
            return best

    def serve(self, method: str, url: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str], bytes]:
        call = self.take("http", method, url, body)
        if call.error:
            raise HostError(f"{method} {url}", call.error)
        is_json = "body" in call.given and call.given["body"].is_json
        fields = {"Content-Type": "application/json"} if is_json else {}
        return call.status, fields | {name.title(): value for name, value in call.headers.items()}, call.body

    def answer(self, capability: str, name: str, target: Any, body: Any = b"") -> bytes | int:
        call = self.take(capability, name, _bytes(target).decode(errors="replace"), _bytes(body))
        return call.error or call.body

    def change(self, name: str) -> Callable[..., int]:
        def call(key: Any, value: Any = b"", ttl: int = 0) -> int:
            answer = self.answer("kv", name, key, value)
            code = answer if isinstance(answer, int) else 0
            return 1 if name == "kv_create" and code == absent else code

        return call

    def functions(self, has_members: bool) -> dict[str, Any]:
        call_start, message_send = host.call_start, host.message_send

        def start(name: str, target: Any, body: Any, ms: int) -> int:
            capability = "send" if name == "cohort_members" and not has_members else name.partition("_")[0]
            if capability not in self.left or (capability == "send" and not self.left["send"]):
                return call_start(name, target, body, ms)
            host.thread.answer = self.answer(capability, name, target, body)
            return 1

        def send(head: str, payload: Any) -> int:
            message = testing._sent(head, payload)
            for call in self.refusals:
                if describes(call, message):
                    self.refusals.remove(call)
                    return call.error
            return message_send(head, payload)

        functions: dict[str, Any] = {"call_start": start, "message_send": send}
        if "kv" in self.left:
            functions["kv_get"] = lambda key: self.answer("kv", "kv_get", key)
            functions |= {name: self.change(name) for name in ("kv_put", "kv_create", "kv_delete")}
        return functions

    def mismatch(self) -> str:
        if self.unexpected:
            return "no request " + self.unexpected
        for capability, calls in self.left.items():
            if calls:
                return "a request " + (f"{calls[0].name} {calls[0].target}".strip() or "under " + capability)
        return ""


def describes(call: Call, message: Sent) -> bool:
    headers = Headers(message.headers.items())
    job = call.given.get("job") or ("" if call.name == "message_send" else call.name)
    return (call.given.get("queue", "") in ("", message.queue) and job in ("", message.job)
            and call.target in f"{message.queue}/{message.job}" and call.has_body(message.payload)
            and call.given.get("key") in (None, headers.get("Key", ""))
            and call.delay in (None, milliseconds(headers.get("Delay", "0")))
            and all(headers.get(name) == value for name, value in call.headers.items()))


def sends_mismatch(calls: list[Call], refusals: list[Call], run: Run) -> str:
    wanted = [call for call in calls if call.is_message and not call.error]
    taken: dict[Call, Sent] = {}

    def place(message: Sent, tried: set[Call]) -> bool:
        """An entry that fits several messages gives way to one that fits fewer."""
        for call in sorted(wanted, key=taken.__contains__):
            if call not in tried and describes(call, message):
                tried.add(call)
                if call not in taken or place(taken[call], tried):
                    taken[call] = message
                    return True
        return False

    for message in run.sent:
        leaves = run.outcome == "success" or message.headers.get("Guesthand-Send") == "now"
        if leaves and not place(message, set()):
            return f"no message {message.queue}/{message.job} {shown(message.payload)}".rstrip()
    for call in wanted + refusals:
        if call not in taken:
            name = call.target or f"{call.given.get('queue', '*')}/{call.given.get('job') or call.name or '*'}"
            return f"a message {name} {call.given['sent'].text if 'sent' in call.given else ''}".rstrip()
    return ""


def ending_mismatch(entry: dict[str, Any], run: Run) -> str:
    outcome: str = entry.get("outcome", "")
    error: str = entry.get("error", "")
    if not outcome and not error and run.outcome != "success":
        return f"outcome success, or another one in {FILE}"
    if outcome not in ("", run.outcome):
        return "outcome " + outcome
    if "result" in entry and not entry["result"].matches(run.result):
        return f"result `{entry['result'].text}`, not `{shown(run.result)}`"
    return "" if error in run.error else f'an error with "{error}"'


def refuse_fetch(head: str, body: Any) -> int:
    raise _refusal(head.partition("\n")[0], not_granted, REMEDY)


def run(handle: Callable[..., Any], file: Path, options: dict[str, Any]) -> Run:
    entry = entry_of(file)
    outside = StandIn(entry)
    message = {name: entry[name] for name in ("id", "queue", "job", "subject") if entry.get(name)}
    options = {**options, **message, "members": entry.get("members", options.get("members"))}
    options["headers"] = {**(options.get("headers") or {}), **entry.get("headers", {})}
    functions = outside.functions(has_members=options["members"] is not None)
    if "http" in entry:
        options["server"] = outside.serve
    elif not options.get("server"):
        functions["http_start"] = refuse_fetch
    with patch.multiple(host, **functions):
        done = testing.run(handle, file.read_bytes(), **options)
    done.mismatch = outside.mismatch() or ending_mismatch(entry, done)
    if "send" in entry and not done.mismatch:
        done.mismatch = sends_mismatch(entry["send"], outside.refusals, done)
    return done

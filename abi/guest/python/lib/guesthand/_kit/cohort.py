"""The members of the cohort that a test's message closes."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterable, Mapping
from typing import Any

from ..testing import _refusal, malformed, not_granted

END, MEMBER = "Guesthand-Cohort-End", "Guesthand-Cohort"
STATES = "waiting", "succeeded", "dead", "cancelled"
FIELDS = {"number": int, "state": str, "id": str, "queue": str, "job": str, "result": object, "result_base64": str,
          "too_large": bool, "error": str, "reason": str, "summary": str}


def as_json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def completed(index: int, member: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a member as the host lists it."""
    if not isinstance(member, Mapping):
        raise ValueError(f'members: {member!r} is not a member; write one like {{"result": "text"}}')
    item = {"number": index, "state": "succeeded", **member}
    for name, value in item.items():
        if name not in FIELDS:
            raise ValueError(f"members: unknown field {name!r}; a member has {', '.join(FIELDS)}")
        if not isinstance(value, FIELDS[name]):
            raise ValueError(f"members: {name} must be of type {FIELDS[name].__name__}, and is {value!r}")
    if item["state"] not in STATES:
        raise ValueError(f"members: the state {item['state']!r} is not one of {', '.join(STATES)}")
    if "result" in item and "result_base64" in item:
        raise ValueError("members: result and result_base64 mean the same; write one of them")
    if isinstance(item.get("result"), bytes):
        item["result_base64"] = b64encode(item.pop("result")).decode()
    elif not isinstance(item.get("result", ""), str):
        item["result"] = as_json(item["result"])
    return item


class Cohort:
    """`end` is the summary that the message needs to be a closing one, or "" if its headers name a cohort."""

    def __init__(self, members: Iterable[Mapping[str, Any]], headers: Mapping[str, str]) -> None:
        self.items = [completed(index, member) for index, member in enumerate(members)]
        given = {name.lower(): value for name, value in headers.items()}
        self.end = ""
        if not given.keys() & {END.lower(), MEMBER.lower()}:
            counts = {state: sum(item["state"] == state for item in self.items) for state in STATES}
            self.end = as_json({"id": f"{1:024}", "name": "", "state": "done", "total": len(self.items), **counts})
        self.own = given.get(MEMBER.lower()), json.loads(self.end or given.get(END.lower(), "{}")).get("id")

    def answer(self, target: str) -> bytes:
        cohort, start, state, *_ = *target.split(" ", 2), "", ""
        if not start.isdigit() or state not in ("", *STATES):
            raise _refusal("cohort_members", malformed, f"the target is ID FROM, and maybe one of {', '.join(STATES)}")
        if cohort not in self.own:
            raise _refusal("cohort_members", not_granted,
                           "a message can only read the cohort that it closes or belongs to")
        items = [item for item in self.items if item["number"] >= int(start) and state in ("", item["state"])]
        return as_json({"items": items}).encode()

"""Sends a batch until the broker has confirmed or refused each message."""

from __future__ import annotations

from ._errors import BY_CODE, ClientError, Unavailable, Unsupported
from ._hosts import Host, Hosts, Request, segment
from ._values import Sent, Wire, stamp


class Batch:
    def __init__(self, queue: str, messages: list[Wire], auto_keys: bool) -> None:
        self.sent: list[Sent] = []
        self.keyless = False  # the broker has turned out to have no keys
        self._auto_keys = auto_keys
        self._path = f"/v1/queues/{segment(queue)}/messages"
        self._pending: list[tuple[Wire, Sent, str]] = []  # with the text from stamp
        for wire in messages:
            fresh, _ = stamp(wire)
            sent = Sent(queue, wire["id"], job=wire["job"])
            if auto_keys:
                wire.setdefault("key", fresh)
            self.sent.append(sent)
            self._pending.append((wire, sent, fresh))

    def send(self, hosts: Hosts) -> None:
        """Raises the first error. Each of `sent` has its own."""
        try:
            hosts.repeat(self._post)
        except ClientError as e:
            for _, sent, _ in self._pending:
                sent.error = e
        for sent in self.sent:
            if sent.error:
                raise sent.error

    def _post(self, host: Host) -> None:
        while self._pending:
            host.ask(Request("POST", self._path, {"messages": [wire for wire, _, _ in self._pending]}), self._read)

    def _read(self, answer: Wire) -> None:
        again = []
        unavailable = None
        for i, pending in enumerate(self._pending):
            wire, sent, fresh = pending
            auto_key = self._auto_keys and wire.get("key", fresh) == fresh
            got = answer["messages"][i]
            first_id, sent.ticket = got["id"], got.get("ticket", "")
            if "error" in got:
                error = BY_CODE.get(got["error"].get("code"), Unavailable)(got["error"]["text"])
                if isinstance(error, Unavailable):
                    unavailable = error
                    again.append(pending)
                elif isinstance(error, Unsupported) and auto_key and "key" in wire:
                    del wire["key"]  # the broker may have no keys
                    again.append(pending)
                else:
                    sent.error = error
            elif auto_key:
                self.keyless |= "key" not in wire
            elif got.get("duplicate") and fresh not in (first_id, sent.ticket):  # or it is an earlier try of this send
                sent.id = first_id
                sent.duplicate = True
        self._pending = again
        if unavailable:
            raise unavailable

"""Makes os.environ ask the host for each variable. So secrets appear when a message begins, and the host knows which
settings a durable run depends on."""

import os
from _collections_abc import Iterator, MutableMapping  # collections.abc would import more at each start

import _guesthand as host


def names(attribute: str) -> list[bytes]:
    found = host.attribute(attribute)
    return found.split(b"\0")[:-1] if isinstance(found, bytes) else []


class Variables(MutableMapping[bytes, bytes]):
    def __init__(self) -> None:
        self.changed: dict[bytes, bytes | None] = {}  # by the script; None: deleted
        self.defaults: dict[bytes, bytes] = {}  # what the top level has set in the absence of a secret

    def __getitem__(self, name: bytes) -> bytes:
        value = self.changed[name] if name in self.changed else host.attribute(b"env." + name)
        return value if isinstance(value, bytes) else self.defaults[name]

    def __setitem__(self, name: bytes, value: bytes) -> None:
        if name in names("start.withheld"):
            self.defaults[name] = value
        else:
            self.changed[name] = value

    def __delitem__(self, name: bytes) -> None:
        if name not in self:
            raise KeyError(name)
        self.defaults.pop(name, None)
        if name not in names("start.withheld"):
            self.changed[name] = None

    def __iter__(self) -> Iterator[bytes]:
        known = dict.fromkeys(names("env"), b"") | self.defaults | self.changed
        return (name for name, value in known.items() if value is not None)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def install() -> None:
    vars(os.environ)["_data"] = vars(os.environb)["_data"] = Variables()

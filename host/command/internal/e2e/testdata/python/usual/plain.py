"""Uses only Python's library. The payload names a function."""

import datetime
import re
import weakref
from collections.abc import Callable
from email.message import EmailMessage
from typing import Any

from first_use import observe

WORD = r"[a-z]+(?=!)"
ended: list[str] = []


class Thing:
    def __init__(self, name: str) -> None:
        self.name = name

    def __del__(self) -> None:
        ended.append(self.name)


def holder(thing: Thing) -> Callable[[], Thing]:
    return lambda: thing


def receiver() -> None:
    pass


owners: list[Any] = [Thing("a"), (1, Thing("b")), holder(Thing("c")), [Thing("d")].append, []]
reference = weakref.ref(receiver)


def lifetimes() -> object:
    owners[-1].append(Thing("e"))
    owners.clear()
    del globals()["receiver"]
    return "".join(sorted(ended)), reference()


def library() -> object:
    import fractions
    mail = EmailMessage()
    mail["Subject"] = "Hi"
    return (re.findall(WORD, "Hi!", re.I | re.M), re.sub("a+b", "", "aabc"), "€".encode("windows-1252"),
            datetime.datetime.strptime("8.3.26", "%d.%m.%y").year, str(fractions.Fraction(2, 4)),
            mail.as_string().strip())


def own_import() -> object:
    import late
    return late.attempt


def handle(message: Any) -> str:
    return observe(globals()[message.text])

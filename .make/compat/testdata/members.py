"""The release's conformance handler, with one more operation: "members" lists the names that a handler can use."""

from collections.abc import Iterator
from typing import Any

import guesthand
import handler


def names(path: str, thing: object) -> Iterator[str]:
    """Yields the public names of a class or an object, or the parameters of a function."""
    code = getattr(thing, "__code__", None)
    if code is None:
        for name in dir(thing):
            if not name.startswith("_"):
                yield f"{path}.{name}"
                member = getattr(thing, name, None)
                if hasattr(member, "__code__"):
                    yield from names(f"{path}.{name}", member)
        return
    for place, name in enumerate(code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]):
        yield f"{path}({name})"
        if place < code.co_argcount:
            yield f"{path}({name} at {place})"


def members() -> Iterator[str]:
    for name, thing in vars(guesthand).items():
        # The module also has the names that it imports for itself.
        if not name.startswith("_") and getattr(thing, "__module__", "").startswith("guesthand"):
            yield name
            yield from names(name, thing)


def handle(message: guesthand.Message) -> Any:
    if message.payload == b"members":
        return "\n".join(members())
    return handler.handle(message)

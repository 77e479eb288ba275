"""What the handlers of this folder share."""

from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal

import guesthand

# The first row that each library writes and reads again.
first = {
    "name": "Grüße, 世界 'a' \\ %s",
    "doc": {"size": [3, None]},
    "tags": ["a b", '"c",'],
    "amount": Decimal("12345678901234567890.05"),
    "at": datetime(2026, 1, 2, 3, 4, 5, 678, UTC),
    "note": None,
    "raw": b"\0\1\xff",
}
at_start = guesthand.config("connect") == "start"


def same(got, want):
    if got != want or type(got) is not type(want):
        raise guesthand.Permanent(f"got {got!r}, want {want!r}") from AssertionError()


@contextmanager
def raises(kind, text=""):
    """Yields a list that gets the error."""
    caught = []
    try:
        yield caught
    except kind as e:
        if text not in str(e):
            raise
        caught.append(e)
    else:
        raise guesthand.Permanent(f"no {kind.__name__}") from AssertionError()


def request(ref):
    """Makes a request if the handler is durable. That ends a step."""
    if url := guesthand.config("url"):
        guesthand.fetch(f"{url}/{ref}", method="POST").check()

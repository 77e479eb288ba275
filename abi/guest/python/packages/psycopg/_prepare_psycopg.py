"""Does what the first statements of each message would do."""

import _rehearsal
from _libpq.rehearsal import rehearse


def prepare() -> None:
    _rehearsal.repeats.insert(0, rehearse)

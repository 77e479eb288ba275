"""Runs a case, and names the work in it that belongs in the image."""

import sys
from collections.abc import Callable
from types import FrameType

SLOW = {"_load_unlocked", "_parse_sub", "tokeniter", "compile_nodelist", "_load_file", "_do_configure_registries",
        "get_new_connection"}


def observe(case: Callable[[], object]) -> str:
    found = set()

    def note(frame: FrameType, event: str, argument: object) -> None:
        if frame.f_code.co_name in SLOW:
            found.add(getattr(frame.f_locals.get("spec"), "name", frame.f_code.co_name))

    sys.setprofile(note)
    try:
        result = case()
    finally:
        sys.setprofile(None)
    return " ".join([str(result), *sorted(found)])

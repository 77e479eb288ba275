"""Shows a task's update_state as the progress of its run."""

from collections.abc import Mapping
from typing import Any

import guesthand


def report(state: Any, meta: Any) -> None:
    guesthand.progress(fraction_of(meta), f"{state or ''} {'' if meta is None else meta}".strip())


def fraction_of(meta: Any) -> float | None:
    """Celery has no rule for meta. These are the keys in its manual, and in celery-progress."""
    if not isinstance(meta, Mapping):
        return None
    for key, whole in ("current", meta.get("total")), ("done", meta.get("total")), ("percent", 100):
        part = meta.get(key)
        if isinstance(part, int | float) and isinstance(whole, int | float) and 0 <= part <= whole and whole:
            return max(0.0, part / whole)
    return None

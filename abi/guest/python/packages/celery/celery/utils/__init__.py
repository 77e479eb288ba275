"""Celery's helpers that tasks import."""

from uuid import uuid4


def uuid() -> str:
    return str(uuid4())

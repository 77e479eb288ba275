"""Takes the place of Celery in a handler: what tasks use of it, on the host's retries and follow-up messages."""

from . import exceptions, signals, states
from ._app import Celery, current_app, shared_task
from ._task import Task, current_task
from .canvas import Signature, chain, chord, chunks, group, maybe_signature, signature, subtask, xmap, xstarmap
from .utils import uuid

__all__ = ["Celery", "Signature", "Task", "chain", "chord", "chunks", "current_app", "current_task", "exceptions",
           "group", "maybe_signature", "shared_task", "signals", "signature", "states", "subtask", "uuid", "xmap",
           "xstarmap"]

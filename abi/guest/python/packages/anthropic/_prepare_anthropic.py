"""Does what the first call of each message would do."""

import sys
from functools import partial
from importlib import import_module

import _authored
from _rehearsal import guess
from _stainless import MESSAGES, prepare_client

ANSWER = {"id": "a", "type": "message", "role": "assistant", "model": "a", "content": [{"type": "text", "text": "a"}],
          "stop_reason": "end_turn", "stop_sequence": None, "usage": {"input_tokens": 1, "output_tokens": 1}}


def prepare() -> None:
    prepare_client("anthropic", "Anthropic", {"messages.create": ({"max_tokens": 1, "messages": MESSAGES}, ANSWER)})
    # The first call imports this module, which reads a variable. A function that names it may still set it.
    codes = [code for code, _ in _authored.functions()] + [f.__code__ for f in _authored.all_functions()]
    may_set = any("OTEL_PROPAGATORS" in (*code.co_consts, *code.co_names) for code in codes)
    if "anthropic._tracing" in sys.modules and not may_set:
        guess(partial(import_module, "opentelemetry.propagate"), "opentelemetry")

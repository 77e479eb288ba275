"""Does what the first call of each message would do."""

from _stainless import MESSAGES, prepare_client

ANSWER = {"type": "message", "role": "assistant", "content": [{"type": "text", "text": "a"}],
          "usage": {"input_tokens": 1}}


def prepare() -> None:
    prepare_client("anthropic", "Anthropic", {"messages.create": ({"max_tokens": 1, "messages": MESSAGES}, ANSWER)})

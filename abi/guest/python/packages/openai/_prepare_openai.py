"""Does what the first call of each message would do."""

from _stainless import MESSAGES, prepare_client

CALLS = {
    "chat.completions.create": ({"messages": MESSAGES}, {
        "choices": [{"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "a"}}],
        "id": "a", "created": 1, "model": "a", "usage": {"total_tokens": 1}}),
    "responses.create": ({"input": MESSAGES}, {
        "output": [{"type": "message", "content": [{"type": "output_text", "text": "a"}]}],
        "usage": {"total_tokens": 1}}),
    "embeddings.create": ({"input": "a", "encoding_format": "float"}, {"data": [{"index": 0, "embedding": [0.5]}]}),
}


def prepare() -> None:
    prepare_client("openai", "OpenAI", CALLS)

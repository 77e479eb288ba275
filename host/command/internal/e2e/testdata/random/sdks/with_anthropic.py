"""The SDK makes an idempotency key for each request, but sends none. So the handler sends one of them."""

import os

import anthropic

client = anthropic.Anthropic(api_key="made-up", base_url=os.environ["API"])


def handle(message: object) -> None:
    for _ in range(2):
        headers = {"Idempotency-Key": client._idempotency_key()}
        client.messages.create(model="m", max_tokens=9, messages=[], extra_headers=headers)

import os

from anthropic import Anthropic

client = Anthropic(api_key="made-up", base_url=os.environ["API"])


def handle(message):
    client.messages.create(model="m", max_tokens=9, messages=[{"role": "user", "content": message.text}])

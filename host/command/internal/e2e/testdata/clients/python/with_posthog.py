import os

from posthog import Posthog

client = Posthog("made-up", host=os.environ["API"], sync_mode=True)


def handle(message):
    client.capture("order", distinct_id=message.text)

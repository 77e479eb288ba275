import os

from mixpanel import Consumer, Mixpanel

client = Mixpanel("made-up", Consumer(events_url=os.environ["API"]))


def handle(message):
    client.track(message.text, "order")

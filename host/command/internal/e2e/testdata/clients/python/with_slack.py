import os

from slack_sdk import WebClient

client = WebClient(token="made-up", base_url=os.environ["API"])


def handle(message):
    client.chat_postMessage(channel="orders", text=message.text)

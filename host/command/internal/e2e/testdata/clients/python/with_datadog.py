import os

from datadog import api, initialize

initialize(api_key="made-up", api_host=os.environ["API"], host_name="shop")


def handle(message):
    api.Event.create(title="order", text=message.text)

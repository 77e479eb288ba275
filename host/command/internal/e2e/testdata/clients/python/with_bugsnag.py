import os

import bugsnag

bugsnag.configure(api_key="made-up", endpoint=os.environ["API"], session_endpoint=os.environ["API"], asynchronous=False)


def handle(message):
    bugsnag.notify(ValueError(message.text))

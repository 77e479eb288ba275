import os

import rollbar

rollbar.init("made-up", endpoint=os.environ["API"] + "/", handler="blocking")


def handle(message):
    rollbar.report_message(message.text)

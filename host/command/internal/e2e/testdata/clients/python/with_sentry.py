import os

import urllib.request

import sentry_sdk

sentry_sdk.init(os.environ["API"].replace("//", "//key@") + "/1")


def handle(message):
    urllib.request.urlopen(os.environ["API"], message.text.encode()).read()

import os

import urllib.request
import uuid

API = os.environ["API"]


def handle(message):
    urllib.request.urlopen(urllib.request.Request(API, message.text.encode(), {"Request-Id": str(uuid.uuid1())})).read()

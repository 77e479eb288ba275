"""A command for componentize-py. Input: the URL of the tests' web server."""

import hashlib
import json
import sys
import urllib.error
import urllib.request
from encodings import idna  # noqa: F401 - only what is imported here gets into the component

from wit_world import exports


class Run(exports.Run):
    def run(self):
        server = sys.stdin.read()
        request = urllib.request.Request(server + "/echo", json.dumps({"to": "Jörg"}).encode(), {"X-Note": "one"})
        with urllib.request.urlopen(request) as answer:
            print("echo:", answer.status, answer.headers["X-Note"], json.load(answer))
        with urllib.request.urlopen(server + "/redirect") as answer:
            print("redirected:", hashlib.sha256(answer.read()).hexdigest())
        try:
            urllib.request.urlopen(server + "/status/503")
        except urllib.error.HTTPError as error:
            print("status:", error.code)
        sys.stdout.flush()

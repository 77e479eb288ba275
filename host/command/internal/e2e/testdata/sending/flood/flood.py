"""See main.go."""

import json
import os
import re
import sys
import time
from base64 import b64encode
from http.client import HTTPConnection
from pathlib import Path
from uuid import uuid4

from guesthand.client import Client, Message

mode, count, size = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
jobs = Client(retry_for=120, auto_keys=mode == "client")


def with_client(payloads):
    jobs.send_many("q", [Message("job", payload) for payload in payloads])


def by_hand(payloads):
    messages = [{"job": "job", "payload_base64": b64encode(json.dumps(p).encode()).decode()} for p in payloads]
    if mode == "hand":
        for message in messages:
            message["key"] = str(uuid4())
    connection.request("POST", "/v1/queues/q/messages", json.dumps({"messages": messages}).encode())
    assert not any("error" in sent for sent in json.load(connection.getresponse())["messages"])


connection = HTTPConnection(os.environ["GUESTHAND_URL"].rpartition("//")[2])
send = with_client if mode.startswith("client") else by_hand
began = time.monotonic()
for first in range(0, count, size):
    send([{"n": n, "text": "x" * 200} for n in range(first, first + size)])
print(time.monotonic() - began, re.search(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[1])

"""Waits until an export is ready, and returns the address of its file."""

import guesthand


def handle(message):
    response = guesthand.fetch(message.text).check()
    export = response.json()
    if export["state"] == "failed":
        raise guesthand.Permanent(export["error"])
    if export["state"] != "done":
        wait = min(10 * 2**message.delays, 600)  # 10 s, 20 s, 40 s, at most 10 min
        raise guesthand.Delay("not ready", int(response.headers.get("Retry-After", wait)))
    return export["file"]

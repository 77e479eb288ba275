"""See main.go. The test replaces the version."""

import time

import guesthand

VERSION: str = "one"
PLAN = guesthand.config("plan")


def post(step: str, order: str) -> None:
    url = f"{guesthand.config('shop')}/{step}?key={guesthand.secret('KEY')}"
    guesthand.fetch(url, method="POST", body=f"{order} {VERSION} {PLAN}").check()


def handle(message: guesthand.Message) -> None:
    if VERSION != "one" and message.text.startswith("old"):
        return
    post("charge", message.text)
    time.sleep(72 * 3600)
    post("ship", message.text)

"""See main.go."""

import guesthand


def handle(message):
    secret = guesthand.secret("API_KEY")
    print("using", secret)
    if message.payload == b"fail":
        raise guesthand.Permanent(f"refused {secret}")
    guesthand.fetch(guesthand.config("url"), method="POST", body=f"{message.id} {secret}".encode()).check()

"""Asks a language model to summarise a support ticket."""

import guesthand

PROMPT = "Summarise this support ticket in one sentence."


def handle(message):
    response = guesthand.fetch(
        guesthand.config("url"),
        method="POST",
        headers={"Authorization": "Bearer " + guesthand.secret("API_KEY")},
        json={
            "model": guesthand.config("model"),
            "messages": [
                {"role": "system", "content": PROMPT},
                {"role": "user", "content": message.text},
            ],
        },
    )
    if response.status == 429:  # the limit is for all messages, so let the others wait too
        raise guesthand.Pause("too many requests", int(response.headers.get("Retry-After", 30)))
    if response.status == 400:
        raise guesthand.Permanent(response.text)  # the model would refuse this text again
    answer = response.check().json()
    return answer["choices"][0]["message"]["content"]

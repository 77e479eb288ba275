import os

import resend

resend.api_key = "made-up"
resend.api_url = os.environ["API"]


def handle(message):
    resend.Emails.send({"from": "a@example.com", "to": "b@example.com", "subject": "Your order", "text": message.text})

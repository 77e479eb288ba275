import os

import sendgrid
from sendgrid.helpers.mail import Mail

client = sendgrid.SendGridAPIClient("test", host=os.environ["URL"])


def use():
    answer = client.send(Mail("a@shop.example", "b@shop.example", "Grüße", "tea"))
    yield answer.status_code, answer.body


def handle(message):
    return "\n".join(map(ascii, use()))

import os

from sendgrid import SendGridAPIClient
from sendgrid.helpers.mail import Mail

client = SendGridAPIClient("made-up", host=os.environ["API"])


def handle(message):
    client.send(Mail("a@example.com", "b@example.com", "Your order", message.text))

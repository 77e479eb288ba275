import os

from twilio.rest import Client

client = Client("AC1", "made-up")
client.api.base_url = os.environ["API"]


def handle(message):
    client.messages.create(to="+15550100", from_="+15550101", body=message.text)

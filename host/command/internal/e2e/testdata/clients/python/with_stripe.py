import os

import stripe

client = stripe.StripeClient("made-up", base_addresses={"api": os.environ["API"]})


def handle(message):
    client.v1.customers.create({"name": message.text})

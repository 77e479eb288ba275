"""The second request reports the first in its telemetry."""

import os

import stripe

client = stripe.StripeClient("made-up", base_addresses={"api": os.environ["API"]})


def handle(message: object) -> None:
    for _ in range(2):
        client.v1.customers.create({"name": "Ada"})

import os

from stripe import StripeClient

client = StripeClient("for-the-mock", base_addresses={"api": os.environ["SERVICE"]})


def handle(message):
    customer = client.v1.customers.create({"description": message.text})
    return customer.id

import os

from google.auth.credentials import AnonymousCredentials
from google.cloud import storage

client = storage.Client("shop", AnonymousCredentials(), client_options={"api_endpoint": os.environ["API"]})


def handle(message):
    client.bucket("orders").blob("order").upload_from_string(message.text, checksum=None)

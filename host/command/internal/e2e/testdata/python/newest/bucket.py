import os

from google.cloud import storage
from google.oauth2 import service_account
from pem import key

url = os.environ["URL"]
account = service_account.Credentials.from_service_account_info(
    {"client_email": "a@shop.example", "private_key": key, "token_uri": url + "/token"})
bucket = storage.Client("shop", account, client_options={"api_endpoint": url}).bucket("b")


def use():
    blob = bucket.blob("a")
    blob.upload_from_string("123456789")
    yield blob.size, blob.download_as_bytes(), blob.generate_signed_url(4102444800, version="v2")


def handle(message):
    return "\n".join(map(ascii, use()))

import os

from azure.storage.blob import BlobServiceClient

credential = {"account_name": "account", "account_key": "bWFkZS11cA=="}
client = BlobServiceClient(os.environ["API"] + "/account", credential=credential)


def handle(message):
    client.get_blob_client("created", "order").upload_blob(message.text, overwrite=True)

import os

import requests

session = requests.Session()


def handle(message):
    session.post(os.environ["API"], json={"name": message.text})

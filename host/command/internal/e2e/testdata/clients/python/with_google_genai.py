import os

from google import genai

client = genai.Client(api_key="made-up", http_options={"base_url": os.environ["API"]})


def handle(message):
    client.models.generate_content(model="m", contents=message.text)

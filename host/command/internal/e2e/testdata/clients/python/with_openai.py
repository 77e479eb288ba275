import os

from openai import OpenAI

client = OpenAI(api_key="made-up", base_url=os.environ["API"])


def handle(message):
    client.chat.completions.create(model="m", messages=[{"role": "user", "content": message.text}])

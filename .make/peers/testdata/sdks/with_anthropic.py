import os

from anthropic import Anthropic

client = Anthropic(base_url=os.environ["SERVICE"], api_key="for-the-mock")


def handle(message):
    question = {"role": "user", "content": f"Summarize: {message.text}"}
    answer = client.messages.create(model="small", max_tokens=100, messages=[question])
    return answer.content[0].text

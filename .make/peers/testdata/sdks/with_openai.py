import os

from openai import OpenAI

client = OpenAI(base_url=os.environ["SERVICE"] + "/v1", api_key="for-the-mock")


def handle(message):
    question = {"role": "user", "content": f"Summarize: {message.text}"}
    answer = client.chat.completions.create(model="small", messages=[question])
    return answer.choices[0].message.content

import os

import anthropic
import openai
import pydantic

completions = openai.OpenAI(api_key="test", base_url=os.environ["URL"]).chat.completions
messages = anthropic.Anthropic(api_key="test", base_url=os.environ["URL"]).messages
question = [{"role": "user", "content": "Hi"}]


class Tea(pydantic.BaseModel):
    name: str
    cups: int


def use():
    yield completions.parse(model="m", messages=question, response_format=Tea).choices[0].message.parsed
    yield messages.create(model="m", max_tokens=9, messages=question).model_dump_json()


def handle(message):
    return "\n".join(map(ascii, use()))

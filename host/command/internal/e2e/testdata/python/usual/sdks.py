"""Calls the SDK that the payload names twice, and counts the calls of functions. Unlike a time, they never vary."""

import os
import sys

import anthropic
import boto3
import openai
import stripe

URL = os.environ["URL"]
claude = anthropic.Anthropic(api_key="made-up", base_url=URL)
gpt = openai.AsyncOpenAI(api_key="made-up", base_url=URL)
shop = stripe.StripeClient("made-up", base_addresses={"api": URL})
sqs = boto3.client("sqs", region_name="us-east-1", endpoint_url=URL, aws_access_key_id="a", aws_secret_access_key="b")


async def with_anthropic(text):
    return claude.messages.create(model="m", max_tokens=9, messages=[{"role": "user", "content": text}]).content[0].text


async def with_openai(text):
    answer = await gpt.chat.completions.create(model="m", messages=[{"role": "user", "content": text}])
    return answer.choices[0].message.content


async def with_stripe(text):
    return shop.v1.customers.create({"name": text}).id


async def with_boto3(text):
    return sqs.send_message(QueueUrl=URL + "/1/q", MessageBody=text)["MessageId"]


async def counted(case):
    calls = []
    sys.setprofile(lambda frame, event, argument: event == "call" and calls.append(None))
    try:
        return await case("tea"), len(calls)
    finally:
        sys.setprofile(None)


async def handle(message):
    (result, first), (_, second) = [await counted(globals()[message.text]) for _ in range(2)]
    return f"{result} {first} {second}"

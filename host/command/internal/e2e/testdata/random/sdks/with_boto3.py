"""The SDK gives each request an invocation id."""

import os

import boto3

client = boto3.client("sqs", region_name="us-east-1", endpoint_url=os.environ["API"],
                      aws_access_key_id="a", aws_secret_access_key="b")


def handle(message: object) -> None:
    for _ in range(2):
        client.send_message(QueueUrl=os.environ["API"] + "/1/q", MessageBody="tea")

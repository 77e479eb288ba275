import os

import boto3

SERVICE = os.environ["SERVICE"]
session = boto3.Session(aws_access_key_id="for-the-mock", aws_secret_access_key="for-the-mock", region_name="eu-west-1")
client = session.client("sqs", endpoint_url=SERVICE)


def handle(message):
    sent = client.send_message(QueueUrl=f"{SERVICE}/123456789012/orders", MessageBody=message.text)
    return sent["MessageId"]

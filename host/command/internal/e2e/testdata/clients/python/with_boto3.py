import os

import boto3

s3 = boto3.client("s3", endpoint_url=os.environ["API"], region_name="us-east-1",
                  aws_access_key_id="a", aws_secret_access_key="b")


def handle(message):
    s3.put_object(Bucket="orders", Key="order", Body=message.text)

"""Uses S3 as a Lambda does. The payload names a new bucket."""

import boto3

s3 = boto3.client("s3")


def handle(message):
    bucket = message.text
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="in/a b", Body=b"hello")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "in/a b"})
    body = s3.get_object(Bucket=bucket, Key="copy")["Body"].read().decode()
    size = s3.head_object(Bucket=bucket, Key="copy")["ContentLength"]
    keys = ",".join(o["Key"] for o in s3.list_objects_v2(Bucket=bucket)["Contents"])
    try:
        s3.get_object(Bucket=bucket, Key="missing")
    except s3.exceptions.NoSuchKey as e:
        return f"{body} {size} {keys} {e.response['Error']['Code']}"
    return "found a missing key"

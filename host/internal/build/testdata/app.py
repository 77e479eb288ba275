"""The body says what to do."""
import contextlib
import copy
import json
import urllib.request
from decimal import Decimal


def lambda_handler(event, context):
    [record] = event["Records"]
    match record.get("body"):
        case "ok":
            return {"batchItemFailures": []}
        case "report":
            return {"batchItemFailures": [{"itemIdentifier": record["messageId"]}]}
        case "stranger":
            return {"batchItemFailures": [{"itemIdentifier": ""}]}
        case "bytes":
            return json.dumps({"batchItemFailures": [{"itemIdentifier": "m1"}]}).encode()
        case "words":
            return 'no "itemIdentifier"'
        case "caught":
            with contextlib.suppress(Exception):
                urllib.request.urlopen("http://127.0.0.1/")
            return None
        case "event":
            return json.dumps(record)
        case "context":
            return [context.get_remaining_time_in_millis() > 0, context.function_name, context.aws_request_id]
        case "spread":
            return [len({**record}), Decimal("1.5")]
        case "copy":
            return [len(copy.deepcopy(event)["Records"][0])]
        case "pop":
            return [record.pop("awsRegion"), record.get("awsRegion")]
    raise Exception("out of stock")

"""Runs a handler that was written for AWS Lambda and SQS. Its event has one record, or is that of a schedule."""

import json
from binascii import a2b_base64
from collections.abc import Awaitable, Callable
from hashlib import md5
from types import SimpleNamespace
from typing import Any

import guesthand
from guesthand import Message

ACCOUNT = "000000000000"

tell = guesthand._host.call_start


def region() -> str:
    return guesthand.config("AWS_REGION") or "us-east-1"


def source(message: Message) -> str:
    return guesthand.attribute("queue.arn") or f"arn:aws:sqs:{region()}:{ACCOUNT}:{message.queue}"


def details(part: str) -> dict[str, str]:
    text = guesthand.attribute("header.Sqs-Details")
    return json.loads(text).get(part, {}) if text else {}


def body(message: Message) -> str:
    try:
        return message.payload.decode()
    except UnicodeDecodeError:
        raise guesthand.Permanent("the payload is not UTF-8, as the body of an SQS message must be") from None


def system_attributes(message: Message) -> dict[str, Any]:
    sent = guesthand.attribute("enqueued_at")
    found = {"ApproximateReceiveCount": str(message.attempt), "SentTimestamp": sent, "SenderId": ACCOUNT,
             "ApproximateFirstReceiveTimestamp": sent, **details("system")}
    if group := guesthand.attribute("header.Sqs-Message-Group-Id"):
        found["MessageGroupId"] = group
    return found


def attributes(message: Message) -> dict[str, dict[str, Any]]:
    """Returns the headers, sorted by name. In SQS, names that differ in case are different attributes."""
    types, arrays = details("types"), details("arrays")
    found: dict[str, dict[str, Any]] = {}
    for name in (message._attribute("headers") or "").split("\n"):
        if name not in ("", "Sqs-Details", "Sqs-Message-Group-Id") and not name.lower().startswith("guesthand-"):
            kind = types.get(name, "String")
            field = "binaryValue" if kind.startswith("Binary") else "stringValue"
            found[name] = {field: arrays.get(name) or guesthand.attribute("header." + name),
                           "stringListValues": [], "binaryListValues": [], "dataType": kind}
    return found


def attributes_sum(message: Message) -> str | None:
    """Returns SQS's checksum of the attributes."""
    def sized(value: bytes) -> bytes:
        return len(value).to_bytes(4, "big") + value

    parts = []
    for name, a in attributes(message).items():
        parts += [sized(name.encode()), sized(a["dataType"].encode())]
        if "binaryValue" in a:
            parts += [b"\2", sized(a2b_base64(a["binaryValue"]))]
        else:
            parts += [b"\1", sized(a["stringValue"].encode())]
    return md5(b"".join(parts)).hexdigest() if parts else None


FIELDS: dict[str, Callable[[Message], Any]] = {
    "messageId": lambda message: message.id,
    "receiptHandle": lambda message: message.id,
    "body": body,
    "attributes": system_attributes,
    "messageAttributes": attributes,
    "md5OfBody": lambda message: md5(message.payload).hexdigest(),
    "md5OfMessageAttributes": attributes_sum,
    "eventSourceARN": source,
    "awsRegion": lambda message: source(message).split(":")[3],
}


class Record(dict[str, Any]):
    """A dict that computes a field when it is read, because all fields cost several times as much as an empty run."""

    __slots__ = ("message",)  # it is unset once the dict is complete
    message: Message

    def __missing__(self, name: str) -> Any:
        if not hasattr(self, "message"):
            raise KeyError(name)
        value = self[name] = FIELDS[name](self.message)
        return value

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in FIELDS and hasattr(self, "message") else super().get(name, default)

    def __reduce_ex__(self, protocol: Any) -> Any:
        return dict, (self.copy(),)


def completing(method: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a method of dict that needs all fields."""
    def call(record: Record, /, *args: Any) -> Any:
        if hasattr(record, "message"):
            for name in FIELDS:
                record.get(name)
            del record.message
        return method(record, *args)
    return call


for _name in ("__contains__ __delitem__ __eq__ __iter__ __len__ __ne__ __or__ __repr__ __reversed__ __ror__ "
              "clear copy items keys pop popitem setdefault values").split():
    setattr(Record, _name, completing(getattr(dict, _name)))


class Scheduled(dict[str, Any]):
    """A schedule's input. A function for SQS that is on a schedule still finds its Records."""

    records: list[Record]

    def __missing__(self, name: str) -> Any:
        if name != "Records":
            raise KeyError(name)
        return self.records

    def __contains__(self, name: object) -> bool:
        return name == "Records" or super().__contains__(name)

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in self else default


def scheduled(message: Message, name: str, event: dict[str, Any]) -> dict[str, Any]:
    """Returns what EventBridge passes: the schedule's object, or without a payload its own event."""
    try:
        given = json.loads(message.payload) if message.payload else {
            "version": "0", "id": message.id, "detail-type": "Scheduled Event", "source": "aws.events",
            "account": ACCOUNT, "time": guesthand.attribute("header.Schedule-Time"), "region": region(),
            "resources": [f"arn:aws:events:{region()}:{ACCOUNT}:rule/{name}"], "detail": {}}
    except ValueError:  # it is a text for a function that reads Records
        return event
    if not isinstance(given, dict):
        return event
    if "Records" in given:
        return {key: value for key, value in given.items() if key != "Records" or value is not None}
    both = Scheduled(given)
    both.records = event["Records"]
    return both


class Context:
    """Lambda's context object."""

    function_version = "$LATEST"
    client_context = None
    tenant_id = None
    identity = SimpleNamespace(cognito_identity_id=None, cognito_identity_pool_id=None)

    def get_remaining_time_in_millis(self) -> int:
        return max(0, round(1000 * guesthand.remaining()))

    def log(self, text: object) -> None:
        print(text)

    def __getattr__(self, name: str) -> Any:
        job = guesthand.attribute("job")
        s = md5(f"{guesthand.attribute('id')}/{guesthand.attribute('attempt')}".encode()).hexdigest()
        self.__dict__ = {
            "aws_request_id": f"{s[:8]}-{s[8:12]}-4{s[13:16]}-8{s[17:20]}-{s[20:]}",
            "function_name": job,
            "invoked_function_arn": f"arn:aws:lambda:{region()}:{ACCOUNT}:function:{job}",
            "memory_limit_in_mb": guesthand.config("AWS_LAMBDA_FUNCTION_MEMORY_SIZE") or "128",
            "log_group_name": f"/aws/lambda/{job}",
            "log_stream_name": guesthand.attribute("queue"),
            **self.__dict__,
        }
        return object.__getattribute__(self, name)


def number(value: Any) -> float:
    """Lambda accepts a Decimal in a response, because DynamoDB's numbers are."""
    if type(value).__name__ != "Decimal":
        raise guesthand.Permanent(f"the handler has done its work, but its result has a {type(value).__name__}")
    return float(value)


encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=number).encode


def reports_failure(response: Any) -> bool:
    """Any entry is a failure: Lambda retries the whole batch if an entry names none of its messages."""
    if isinstance(response, str | bytes | bytearray):  # the handler may have made the JSON itself
        try:
            response = json.loads(response)
        except ValueError:
            return False
    return isinstance(response, dict) and bool(response.get("batchItemFailures"))


def checked(response: Any) -> Any:
    if hasattr(response, "__await__"):
        return checked_later(response)
    if reports_failure(response):
        raise guesthand.Retry("the handler reports the message in batchItemFailures")
    return encode(response) if isinstance(response, dict | list) else response


async def checked_later(response: Awaitable[Any]) -> Any:
    return checked(await response)


def adapt(handler: Callable[[dict[str, Any], Context], Any]) -> Callable[[Message], Any]:
    def arguments() -> tuple[Record, dict[str, Any], Context]:
        record = Record(eventSource="aws:sqs")  # json takes a dict without a stored field for empty
        return record, {"Records": [record]}, Context()

    first = arguments()  # a fresh instance finds them in its image
    used = False

    def handle(message: Message) -> Any:
        nonlocal used
        tell(b"run_strict", b"", b"", 0)  # a handler that catches a refusal of the host must not succeed
        record, event, context = arguments() if used else first
        used = True
        record.message = message
        if schedule := guesthand.attribute("header.Schedule-Name"):
            event = scheduled(message, schedule, event)
        response = handler(event, context)
        return None if response is None else checked(response)

    return handle

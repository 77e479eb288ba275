import datetime
import decimal
import json
import typing
import uuid

from errors import error
from pydantic import BaseModel, Field, HttpUrl, field_validator


class Line(BaseModel):
    sku: str = Field(pattern=r"^[A-Z]{2}-\d+$")
    count: int = Field(gt=0)
    price: decimal.Decimal


class Order(BaseModel):
    id: uuid.UUID
    number: int
    at: datetime.datetime
    state: typing.Literal["new", "paid"]
    hook: HttpUrl
    note: str = Field(max_length=2**32)
    lines: list[Line] = Field(max_length=2**63 - 1)

    @field_validator("note")
    @classmethod
    def trim(cls, text):
        return text.strip()


class Node(BaseModel):
    next: "Node | None"


good = {"id": str(uuid.UUID(int=7)), "number": 2**40, "at": "2040-01-02T03:04:05+02:00", "state": "paid",
        "hook": "https://bücher.example/a b", "note": " é ",
        "lines": [{"sku": "AB-1", "count": "2", "price": "1.10"}] * 3}
text = json.dumps(good)


def job():
    return Order.model_validate_json(text)


def nested(levels):
    return {"next": nested(levels - 1)} if levels else None


def use():
    yield job().model_dump_json(), job().model_dump(), Order.model_json_schema()
    yield error(Order, **good | {"id": "x", "state": "lost", "lines": [{"sku": "a", "count": 0}]})
    yield error(Order.model_validate_json, "[" * 5000)
    yield len(Node(**nested(250)).model_dump_json()), error(Node, **nested(300))[-250:]

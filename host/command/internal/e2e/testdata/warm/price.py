"""Reads a price with SQLAlchemy, and reports it. The log shows how many runs the memory has had."""

import itertools
import os
import urllib.request
import uuid
from typing import Any

from sqlalchemy import create_engine, text

engine = create_engine("postgresql+psycopg://main", pool_pre_ping=True)
runs = itertools.count()


def handle(message: Any) -> str:
    print("earlier runs:", next(runs))
    with engine.begin() as db:
        row = db.execute(text("SELECT cents, owner FROM prices WHERE id = :id"), message.json()).one()
        with db.begin_nested():
            db.execute(text("INSERT INTO sales VALUES (:id)"), {"id": str(uuid.uuid4())})
    request = urllib.request.Request(os.environ["URL"], b"sold", {"X-Key": os.environ["KEY"]})
    urllib.request.urlopen(request).read()
    return str(row.cents)

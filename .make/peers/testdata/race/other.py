"""The task of common.py, with packages that guesthand does not prepare. Only the database's driver is the same."""

import hashlib
import hmac
import json
import os
from urllib.request import Request, urlopen

import peewee
from celery import Celery
from mako.template import Template
from marshmallow import Schema, fields
from playhouse.psycopg3_ext import Psycopg3Database

app = Celery("tasks", broker=os.environ.get("BROKER"))
app.conf.task_acks_late = True
db = Psycopg3Database(os.environ["DB_NAME"], host=os.environ["DB_HOST"], port=os.environ["DB_PORT"], user="postgres")
page = Template(r"""<h1>Order ${order}</h1>\
% for r in rows:
<p>${r.name | h}: ${r.cents}</p>\
% endfor
<b>${total}</b>""")


class Input(Schema):
    order = fields.Integer(required=True)
    email = fields.Email(required=True)


class Items(db.Model):
    order_id = peewee.IntegerField()
    name = peewee.TextField()
    cents = peewee.IntegerField()


class Receipts(db.Model):
    order_id = peewee.IntegerField()
    total = peewee.IntegerField()


@app.task(name="receipt")
def receipt(order, email):
    Input().load({"order": order, "email": email})
    rows = list(Items.select().where(Items.order_id == order))
    total = sum(r.cents for r in rows)
    body = json.dumps({"to": email, "html": page.render(order=order, rows=rows, total=total)}).encode()
    signature = hmac.new(b"key", body, hashlib.sha256).hexdigest()
    with urlopen(Request(os.environ["MAIL_URL"], body, {"signature": signature}), timeout=30) as answer:
        if not json.load(answer)["ok"]:
            raise RuntimeError("not sent")
    Receipts.create(order_id=order, total=total)

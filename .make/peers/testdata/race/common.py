"""An ordinary Celery task: read, render, sign, call a service, write. No line of it is tuned for guesthand."""

import hashlib
import hmac
import json
import os

import django
import requests
from celery import Celery
from django.conf import settings
from django.db import models
from django.template.loader import render_to_string

PAGE = "<h1>Order {{order}}</h1>{% for r in rows %}<p>{{r.name}}: {{r.cents}}</p>{% endfor %}<b>{{total}}</b>"
LOADER = ("django.template.loaders.cached.Loader", [("django.template.loaders.locmem.Loader", {"receipt": PAGE})])

settings.configure(
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": os.environ["DB_HOST"],
            "PORT": os.environ["DB_PORT"],
            "NAME": os.environ["DB_NAME"],
            "USER": "postgres",
            "CONN_MAX_AGE": None,
        }
    },
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "OPTIONS": {"loaders": [LOADER]}}],
)
django.setup()

app = Celery("tasks", broker=os.environ.get("BROKER"))
app.conf.task_acks_late = True


class Item(models.Model):
    order_id = models.IntegerField()
    name = models.TextField()
    cents = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "items"


class Receipt(models.Model):
    order_id = models.IntegerField()
    total = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "receipts"


@app.task(name="receipt")
def receipt(order, email):
    rows = list(Item.objects.filter(order_id=order))
    total = sum(r.cents for r in rows)
    html = render_to_string("receipt", {"order": order, "rows": rows, "total": total})
    body = json.dumps({"to": email, "html": html})
    signature = hmac.new(b"key", body.encode(), hashlib.sha256).hexdigest()
    answer = requests.post(os.environ["MAIL_URL"], data=body, headers={"signature": signature}, timeout=30)
    if not answer.json()["ok"]:
        raise RuntimeError("not sent")
    Receipt.objects.create(order_id=order, total=total)

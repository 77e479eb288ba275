from typing import Any

import requests
from celery import shared_task
from django.conf import settings
from django.db.backends.signals import connection_created
from django.dispatch import receiver


@receiver(connection_created)
def limit_statements(connection: Any, **_: Any) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SET statement_timeout = '30s'")


@shared_task(name="receipt")
def receipt(order: int, email: str) -> None:
    from shop import billing, mail

    bill = billing.load(order)
    body, signature = mail.signed_receipt(bill, email)
    answer = requests.post(settings.MAIL_URL, data=body, headers={"signature": signature}, timeout=30)
    answer.raise_for_status()
    billing.record(bill)

import datetime
import decimal
import os

import django
from django.conf import settings
from django.db import IntegrityError, connection, models, transaction
from psycopg2.extensions import parse_dsn

options = parse_dsn(os.environ.get("DATABASE_URL", "postgres://main/shop"))
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options["dbname"],
                                          "OPTIONS": options}})
django.setup()


class Order(models.Model):
    name = models.TextField(unique=True)
    price = models.DecimalField(max_digits=9, decimal_places=2, default=decimal.Decimal("1.10"))
    doc = models.JSONField(null=True)
    at = models.DateTimeField(default=datetime.datetime(2040, 1, 2, tzinfo=datetime.UTC))

    class Meta:
        app_label = "shop"


def use():
    with transaction.atomic():
        with connection.schema_editor() as editor:
            editor.create_model(Order)
        Order.objects.bulk_create([Order(name="it's é", doc={"a": [1]}), Order(name="tea")])
        try:
            with transaction.atomic():
                Order.objects.create(name="tea")
        except IntegrityError as e:
            yield e, e.__cause__.pgcode
        yield list(Order.objects.filter(doc__a__0=1).values().iterator()), Order.objects.aggregate(models.Sum("price"))
        transaction.set_rollback(True)


def handle(message):
    return "\n".join(map(ascii, use()))

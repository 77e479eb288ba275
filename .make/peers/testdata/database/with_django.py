"""This handler reads a price and writes an order, with Django's ORM."""

import django
import guesthand
from django.conf import settings
from django.db import connection, models

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "main", "NAME": "main"}},
    TIME_ZONE="UTC",
)
django.setup()
connection.ensure_connection()


class Product(models.Model):
    name = models.TextField()
    price = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "products"


class Order(models.Model):
    ref = models.TextField()
    name = models.TextField()
    total = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "orders"


def handle(message: guesthand.Message) -> None:
    product = Product.objects.get(id=7)
    Order.objects.create(ref=message.id, name=product.name, total=2 * product.price)

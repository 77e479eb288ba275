import json
from dataclasses import dataclass
from decimal import Decimal

from django.core import serializers
from django.db import transaction
from django.db.models import Sum

from shop.models import Event, Item, Order, Receipt


@dataclass
class Bill:
    order: Order
    items: list[Item]
    total: int
    paid: Decimal


def load(number: int) -> Bill:
    order = Order.objects.select_related("customer", "address__country").prefetch_related("items").get(pk=number)
    items = list(order.items.all())
    paid = order.payments.filter(method__active=True).aggregate(sum=Sum("amount"))["sum"]
    return Bill(order, items, sum(item.cents for item in items), paid)


@transaction.atomic
def record(bill: Bill) -> None:
    Receipt.objects.create(order=bill.order, total=bill.total)
    snapshot = json.loads(serializers.serialize("json", [bill.order, bill.order.address]))
    Event.objects.create(customer=bill.order.customer, kind="receipt", data={"paid": str(bill.paid), "rows": snapshot})

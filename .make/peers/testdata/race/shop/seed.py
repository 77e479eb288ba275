"""python -m shop.seed creates the tables, and the three orders to which the race's items belong."""

import os

import django


def seed() -> None:
    from django.core.management import call_command

    from shop import models

    call_command("migrate", run_syncdb=True, verbosity=0)
    country = models.Country.objects.create(name="Germany", code="DE")
    method = models.PaymentMethod.objects.create(name="card")
    for n in 1, 2, 3:
        customer = models.Customer.objects.create(name=f"Customer {n}", email=f"customer{n}@example.com")
        address = models.Address.objects.create(customer=customer, country=country, street=f"Street {n}", city="Ulm")
        order = models.Order.objects.create(pk=n, customer=customer, address=address)
        models.Payment.objects.create(order=order, method=method, amount=21 * n)


if __name__ == "__main__":
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    django.setup()
    seed()

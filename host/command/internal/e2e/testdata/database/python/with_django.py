import asyncio
import os
from datetime import date

import django
from checks import at_start, first, raises, request, same
from django.db import IntegrityError, connection, transaction

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "project.settings")
django.setup()

from django.contrib.auth.models import Group, Permission, User  # noqa: E402
from django.contrib.contenttypes.models import ContentType  # noqa: E402
from django.contrib.postgres.aggregates import ArrayAgg  # noqa: E402
from shop.models import Item, Stay  # noqa: E402

if at_start:
    connection.ensure_connection()


def handle(message):
    ref = message.text
    if ref == "contrib":
        return contrib()
    Item.objects.create(ref=ref, **first)
    request(ref)
    with transaction.atomic():
        Item.objects.create(ref=ref, name="kept")
        with raises(IntegrityError, "items_ref_name_key"), transaction.atomic():
            Item.objects.create(ref=ref, name="inner")
            Item.objects.create(ref=ref, name=first["name"])
        same(Item.objects.select_for_update().filter(ref=ref).values(*first).first(), first)
    with raises(KeyError), transaction.atomic():
        Item.objects.create(ref=ref, name="undone")
        raise KeyError
    Item.objects.bulk_create([Item(ref=ref, name="many 1"), Item(ref=ref, name="many 2")])
    same(Item.objects.filter(ref=ref, tags__contains=["a b"], doc__size__0=3).count(), 1)
    return "ok"


def contrib():
    with connection.schema_editor() as editor:
        for model in ContentType, Permission, Group, User, Stay:
            editor.create_model(model)
    user = User.objects.create_user("ada")
    user.groups.add(Group.objects.get_or_create(name="guests")[0])
    same(user.has_perm("shop.add_stay"), False)
    Stay.objects.create(guest=user, days=(date(2026, 1, 1), date(2026, 1, 5)))
    stay = Stay.objects.select_related("guest").get(days__contains=date(2026, 1, 2))
    same((stay.guest.username, stay.days.upper), ("ada", date(2026, 1, 5)))
    same(User.objects.aggregate(all=ArrayAgg("groups__name")), {"all": ["guests"]})
    same([user.username for user in User.objects.iterator(chunk_size=1)], ["ada"])
    same(asyncio.run(User.objects.acount()), 1)
    with raises(django.core.exceptions.ValidationError, "already exists"):
        User(username="ada", password="x").full_clean()
    same(user.delete()[0], 3)
    return "ok"

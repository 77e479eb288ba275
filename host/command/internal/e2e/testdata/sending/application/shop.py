"""A Django view that sends in its transaction, and one request to it."""

import os

import django
from django.conf import settings
from django.db import connection, transaction
from django.http import HttpResponse
from django.test import Client as Browser
from django.urls import path
from guesthand.client import Client, Message
from psycopg.conninfo import conninfo_to_dict

jobs = Client()


def greet(request, name):
    with transaction.atomic(), connection.cursor() as cursor:
        first = jobs.send_tx(cursor, "q", Message("echo", "Hello, "))
    second = jobs.send("q", "echo", name)
    return HttpResponse(jobs.wait(first) + jobs.wait(second))


urlpatterns = [path("greet/<name>", greet)]
options = conninfo_to_dict(os.environ["DATABASE_URL"])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["testserver"], DATABASES={"default": database})
django.setup()
print(Browser().get("/greet/Ada").text)

"""Uses packages that have a preparation. The payload names a function."""

import http.client
import logging
import os
from typing import Any

import boto3
import django
import httpx
import jinja2
import markdown
import requests
import sqlalchemy
from django.conf import settings
from django.db import connection, models
from django.db.backends.signals import connection_created
from django.template.loader import render_to_string
from first_use import observe
from sqlalchemy import orm

URL = os.environ["URL"]
PAGES = {"page.html": '{% extends "base.html" %}{% block a %}{{ a }}{% endblock %}',
         "base.html": "[{% block a %}{% endblock %}]", "late.html": "late "}
LOADER = "django.template.loaders.cached.Loader", [("django.template.loaders.locmem.Loader", PAGES)]

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "main", "NAME": "app"}},
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "OPTIONS": {"loaders": [LOADER]}}])
django.setup()
pages = jinja2.Environment(loader=jinja2.DictLoader(PAGES))
seen: list[object] = []
Base = orm.declarative_base()


class Item(models.Model):  # type: ignore[misc]
    class Meta:
        app_label, db_table = "shop", "items"


class Order(Base):  # type: ignore[misc,valid-type]
    __tablename__ = "orders"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    lines = orm.relationship("Line", order_by="Line.id")


def define_line() -> type:
    key = sqlalchemy.Column(sqlalchemy.ForeignKey("orders.id"), primary_key=True)
    return type("Line", (Base,), {"__tablename__": "lines", "id": key})


def hook(*args: object, **named: object) -> None:
    seen.append(args)


if os.environ.get("HOOKS"):
    http.client.HTTPConnection.putrequest = hook  # type: ignore[method-assign]
    logging.getLogger("httpx").addFilter(seen.append)  # type: ignore[arg-type]
    connection_created.connect(hook)
    models.signals.post_init.connect(hook)
else:
    Line = define_line()


def hooks() -> object:
    return seen, connection.connection


def late_model() -> object:
    return define_line() is Order.lines.property.mapper.class_ and Order().lines


def with_sqlalchemy() -> object:
    return Order().lines


def with_clients() -> object:
    return requests.post(URL, json={}).json() + httpx.post(URL, json={}).json()


def with_django() -> object:
    return render_to_string("page.html", {"a": Item.objects.filter(id=7)[0].id})


def with_late_module() -> object:
    from late_django import describe
    return describe(Item(id=7))


def with_jinja() -> object:
    return pages.get_template("page.html").render(a="<") + jinja2.Template("{{ a }}!").render(a=1)


def other_settings() -> object:
    pages.autoescape = True
    return pages.get_template("page.html").render(a="<")


def with_markdown() -> object:
    return markdown.markdown("# A", extensions=["toc"])


def with_boto3() -> object:
    client = boto3.client("sqs", "eu-west-1")
    return client.meta.region_name, client._get_credentials().access_key == os.environ["AWS_ACCESS_KEY_ID"]


def handle(message: Any) -> str:
    return observe(globals()[message.text])

"""Uses each client as its own documentation does. The payload is CLIENT PORT PASSWORD."""

import smtplib
from email.message import EmailMessage

import pymysql
import redis
import redis.asyncio
from django.conf import settings
from django.core.mail import send_mail

settings.configure(EMAIL_HOST="localhost", EMAIL_USE_TLS=True, EMAIL_HOST_USER="app")
large = "ü" * 100_000


def use_redis(port, password, **options):
    client = redis.Redis("localhost", port, password=password, decode_responses=True, **options)
    assert client.pipeline().set("large", large).get("large").execute() == [True, large]
    return client.echo("Grüße")


async def use_redis_async(port, password):
    async with redis.asyncio.from_url(f"rediss://:{password}@localhost:{port}") as client:
        return await client.echo("Grüße")


def use_mysql(port, password, **options):
    connection = pymysql.connect(host="localhost", port=port, password=password, **options)
    with connection, connection.cursor() as cursor:
        cursor.execute("SELECT %s, %s", ("Grüße", large))
        greeting, echoed = cursor.fetchone()
        assert echoed == large
        return greeting


def use_smtp(port, password):
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = "shop@example.com", "python@example.com", "Grüße"
    mail.set_content("Hello")
    with smtplib.SMTP("localhost", port) as client:
        client.starttls()
        client.ehlo()
        client.user, client.password = "app", password
        client.auth("LOGIN", client.auth_login)
        return client.send_message(mail) or "Grüße"


def use_django(port, password):
    settings.EMAIL_PORT, settings.EMAIL_HOST_PASSWORD = port, password
    return send_mail("Grüße", "Hello", "shop@example.com", ["django@example.com"]) and "Grüße"


def handle(message):
    client, port, password = message.text.split()
    use, options = {
        "redis": (use_redis, {}),
        "redis-tls": (use_redis, {"ssl": True}),
        "redis-async": (use_redis_async, {}),
        "mysql": (use_mysql, {"user": "app", "ssl_disabled": True}),
        "mysql-tls": (use_mysql, {"user": "secure", "ssl_verify_cert": True}),
        "smtp": (use_smtp, {}),
        "django": (use_django, {}),
    }[client]
    return use(int(port), password, **options)

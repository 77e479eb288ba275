import os

import sentry_sdk
from celery.schedules import crontab
from sentry_sdk.integrations.celery import CeleryIntegration

INSTALLED_APPS = ["django.contrib.contenttypes", "django_celery_beat", "django_celery_results"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "main", "NAME": "app"}}
if "PGHOST" in os.environ:  # for migrate
    DATABASES["default"].update(HOST="", NAME=os.environ["PGDATABASE"])
CELERY_RESULT_BACKEND = "django-db"
CELERY_BEAT_SCHEDULE = {"nightly": {"task": "jobs.job", "schedule": crontab(hour=3)}}


def report(event, hint):
    print("Sentry got", event["exception"]["values"][-1]["type"], "of", event.get("transaction"))


sentry_sdk.init("http://key@127.0.0.1:1/1", integrations=[CeleryIntegration()], auto_enabling_integrations=False,
                before_send=report, send_client_reports=False, auto_session_tracking=False)

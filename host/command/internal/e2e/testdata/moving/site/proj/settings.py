import os

from celery.schedules import crontab
from kombu import Queue

INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "main", "NAME": "app"}}
CELERY_BROKER_URL = os.environ.get("BROKER", "memory://")
CELERY_TASK_QUEUES = [Queue("celery")]
CELERY_BEAT_SCHEDULE = {"nightly": {"task": "shop.tasks.book", "schedule": crontab(hour=3)}}

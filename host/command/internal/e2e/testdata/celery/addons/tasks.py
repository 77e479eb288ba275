"""An application with the usual add-ons."""
import os

from celery import Celery, signals
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.sdk.trace import TracerProvider

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
app = Celery("shop", task_cls="jobs:Base", include=["jobs"])
app.config_from_object("django.conf:settings", namespace="CELERY")


@signals.worker_process_init.connect
def instrument(**named):
    CeleryInstrumentor().instrument(tracer_provider=TracerProvider())

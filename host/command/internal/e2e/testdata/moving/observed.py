"""A task whose libraries send in batches."""

import os
from types import SimpleNamespace
from urllib.request import urlopen

import sentry_sdk
import sentry_sdk.logger
from aws_lambda_powertools import Logger
from celery import Celery
from opentelemetry.sdk.trace import TracerProvider, export


class Exporter(export.SpanExporter):
    def export(self, spans):
        for span in spans:
            urlopen(f"http://{os.environ['WEB']}/", span.name.encode()).close()


sentry_sdk.init(f"http://key@{os.environ['WEB']}/1", auto_enabling_integrations=False)
provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(Exporter()))
logger = Logger()
MARK = "mark-"  # apart from its word, because Sentry also sends lines of this file


@logger.inject_lambda_context
def is_cold(event, context):
    return logger.get_current_keys()["cold_start"]


@Celery("shop").task
def job():
    context = SimpleNamespace(function_name="", memory_limit_in_mb=0, invoked_function_arn="", aws_request_id="")
    sentry_sdk.logger.error(MARK + "cold" if is_cold({}, context) else MARK + "log")
    provider.get_tracer("shop").start_span(MARK + "span").end()
    raise ValueError(MARK + "error")

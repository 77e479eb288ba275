import os

import requests
from opentelemetry import trace
from opentelemetry.instrumentation.requests import RequestsInstrumentor
from opentelemetry.sdk.trace import TracerProvider

trace.set_tracer_provider(TracerProvider())
RequestsInstrumentor().instrument()
tracer = trace.get_tracer("shop")


def handle(message):
    with tracer.start_as_current_span("order"):
        requests.post(os.environ["API"], data=message.text)

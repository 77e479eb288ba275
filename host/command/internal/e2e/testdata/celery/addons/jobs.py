from celery import Task
from django_celery_beat.models import CrontabSchedule
from opentelemetry import trace
from tasks import app


class Base(Task):
    word = "base"


@app.task(bind=True)
def job(self):
    span = trace.get_current_span()
    follow.delay(span.get_span_context().trace_id)
    return [self.word, span.name, sorted(CrontabSchedule(hour="*/12").schedule.hour)]


@app.task
def follow(trace_id):
    raise KeyError(trace.get_current_span().get_span_context().trace_id == trace_id)

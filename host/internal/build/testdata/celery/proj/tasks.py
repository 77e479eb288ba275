from decimal import Decimal

from billing.tasks import show
from celery import Task, group
from celery.exceptions import Ignore, Reject

from .celery import app


@app.task(name="do", bind=True, max_retries=2)
def do(self, way):
    match way:
        case "retry":
            raise self.retry(exc=ValueError("busy"), countdown=5 * (self.request.retries + 1))
        case "swallow":
            self.retry(throw=False)
        case "replace":
            self.retry(args=["request"], countdown=1)
        case "request":
            return [self.request.id, self.request.retries, self.request.headers]
        case "ignore":
            raise Ignore()
        case "reject" | "requeue":
            raise Reject("not mine", requeue=way == "requeue")
        case "delay":
            show.apply_async([Decimal("1.5")], countdown=3)
        case "group":
            group(do.s(n) for n in range(2))()
        case "chain":
            (show.s() | show.s()).delay()
        case "get":
            show.delay().get()
        case _:
            raise KeyError(way)


@app.task(autoretry_for=(LookupError,), dont_autoretry_for=(IndexError,), retry_backoff=3, retry_jitter=False)
def pick(items):
    return items[0]


class Watched(Task):
    def on_success(self, retval, task_id, args, kwargs):
        show.delay(retval)


@app.task(base=Watched)
def watched():
    return 7


@app.task
def careless(way):
    try:
        app.control.revoke("t1") if way == "revoke" else show.apply_async(queue=way)
    except Exception:
        return "caught"

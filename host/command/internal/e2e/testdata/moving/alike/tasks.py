"""Tasks that must say the same on Celery's worker and in a handler. As a program, it sends the first one."""
import os
import time
import urllib.request

from celery import Celery, Task, group, signals
from celery.exceptions import SoftTimeLimitExceeded

app = Celery("tasks", broker=os.environ.get("BROKER", "memory://"))
app.conf.update(worker_enable_remote_control=False, worker_redirect_stdouts=False)
app.config_from_object({"MY_SHOP": "tea", "MY_TASK_ROUTES": {"tasks.where": "other"}}, namespace="MY")
EARLY = f"{app.conf.shop}-{app.conf.get('shop')}-{app.conf['task_default_queue']}"
client = Celery("client", broker=app.conf.broker_url, set_as_current=False)


@app.task
def say(*words):
    print(f"SAY {' '.join(map(str, words))} END", flush=True)


class Scoped(Task):
    def apply_async(self, args=None, kwargs=None, **options):
        return super().apply_async(args, {"tenant": "t7"}, **options)

    def on_failure(self, exc, task_id, args, kwargs, einfo):
        say.delay("hook", repr(exc))


@signals.before_task_publish.connect(sender="tasks.flags")
def trace(headers, **more):
    headers["trace"] = headers.get("trace", 0) + 1


@app.task(base=Scoped)
def scoped(way, tenant=None):
    say.delay(way, tenant)
    if way == "failing":
        raise KeyError(way)


@app.task(bind=True)
def where(self, sender):
    say(sender, self.request.delivery_info["routing_key"], self.request.retries)
    if sender == "moved" and not self.request.retries:
        raise self.retry(queue="celery", countdown=0)


@app.task(bind=True)
def flags(self):
    request = self.request
    say("flags", [request.get(name) for name in ("dry", "n", "key", "deep", "trace")], bool(request.expires))
    if request.retries == 0:
        raise self.retry(countdown=0, headers={"n": 2.5}, expires=3600)
    if request.retries == 1:
        raise self.retry(countdown=0)


@app.task(bind=True)
def pages(self, n=1, ids=()):
    ids = [*ids, say.delay("page", n).id]
    if n < 3:
        raise self.retry(kwargs={"n": n + 1, "ids": ids}, countdown=0)
    say("ids", len(set(ids)))


@app.task(bind=True)
def mail(self, left):
    say("mail", left.pop(0)[0], self.request.retries)
    if left:
        raise self.retry(countdown=0)


def spin():
    for n in range(10**9):
        if n < 0:
            break


@app.task(soft_time_limit=1)
def slow(way, url=None):
    try:
        while way == "loop":
            if url:
                break
            url = None  # if a loop ends with an if, CPython 3.14 raises a signal's exception outside the try
        if way == "helper":
            spin()
        if way == "request":
            urllib.request.urlopen(url)
        time.sleep(600)
    except SoftTimeLimitExceeded:
        say.delay("cleaned", way)


@app.task(bind=True)
def begin(self, url):
    say("producer", self.request.headers["dry"], self.request.tags, EARLY)
    scoped.s("signature").delay()
    group(scoped.s("group"), scoped.s("failing"))()
    where.delay("routed")
    where.delay("moved")
    client.send_task("tasks.where", ["client"])
    flags.apply_async(headers={"dry": False, "n": 1, "key": " k", "deep": {"a": [None]}})
    pages.delay()
    mail.delay(["a", "b", "c"])
    mail.delay(["x", "y" * 5000, "z"])
    try:
        mail.delay()
    except TypeError as e:
        say(e)
    say.chunks([("chunk", n) for n in range(3)], 2).delay()
    say.map(["mapped"]).delay()
    say.s("last").clone(["cloned"]).delay()
    say.s("last")("called")
    for way in "sleep", "loop", "helper":
        slow.delay(way)
    slow.apply_async(["request", url], soft_time_limit=2)


if __name__ == "__main__":
    app.send_task("tasks.begin", [os.environ["URL"]], headers={"dry": False, "tags": ["a", 1]}, compression="zlib")

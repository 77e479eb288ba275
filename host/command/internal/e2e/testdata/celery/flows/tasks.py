"""Tasks with results and workflows."""
import os
import time

from celery import Celery, Task, chain, chord, group

app = Celery("tasks", broker=os.environ.get("BROKER") or os.environ["REDIS"] + "/0", backend=os.environ["REDIS"] + "/1")
app.conf.worker_enable_remote_control = "BROKER" in os.environ
app.conf.result_backend_transport_options = {"global_keyprefix": os.environ.get("PREFIX", "")}


@app.task
def add(a, b):
    return a + b


@app.task
def echo(value):
    return value


@app.task
def fail(*args):
    raise KeyError("tea")


@app.task(bind=True)
def again(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries


@app.task(bind=True)
def request(self):
    return [self.request.get("dry"), self.request.delivery_info["priority"], self.request.stamps or None]


@app.task
def since(moment):
    return time.time() >= moment


@app.task(bind=True)
def fan(self, n):
    return self.replace(group(add.s(i, i) for i in range(n)))


@app.task(bind=True)
def grow(self):
    self.add_to_chord(echo.s(1))
    return 1


@app.task
def on_error(request, error, traceback, task_id):
    echo.apply_async([type(error).__name__], task_id=task_id)


@app.task(bind=True)
def report(self, seconds=0):
    self.update_state(state="PROGRESS", meta={"current": 1, "total": 4})
    time.sleep(seconds)
    return self.AsyncResult(self.request.id).info


FLOWS = {
    "chain": lambda: add.s(1, 2) | add.s(3) | echo.s(),
    "chain that fails": lambda: fail.s() | echo.s(),
    "chord": lambda: chord([echo.s("late").set(countdown=1), again.s(), echo.s(None)], echo.s()),
    "empty chord": lambda: chord([], echo.s()),
    "chord of chains": lambda: chord((add.s(n, 1) | add.s(10) for n in range(3)), echo.s()),
    "chord of chords": lambda: chord([chord([echo.s(1), echo.s(2)], echo.s()), echo.s(3)], echo.s()),
    "chord in a chain": lambda: chain(add.s(1, 1), group(add.s(1), add.s(2)), add.s([0]), echo.s()),
    "chord in a member": lambda: chord([chain(echo.s(1), group(add.s(1), add.s(2)), echo.s()), echo.s(4)], echo.s()),
    "chord with replace": lambda: chord([fan.s(3), echo.s(1)], echo.s()),
    "groups": lambda: chord([echo.s(0), echo.s(1) | group(add.s(1), add.s(2))], echo.s()),
    "chord that grows": lambda: chord([grow.s(), echo.s(1)], echo.s()),
    "chord that fails": lambda: chord([fail.s() | echo.s(), echo.s(1)], echo.s()),
    "options": lambda: request.s().set(headers={"dry": False}, priority=7, compression="zlib"),
    "other queue": lambda: request.s().set(headers={"dry": [1]}, priority=4, queue="old", countdown=0.1) | echo.s(),
}
LINKS = {
    "link": lambda last: add.apply_async((1, 2), link=add.s(4).set(task_id=last)),
    "link_error": lambda last: fail.apply_async(link_error=on_error.s(last)),
    "link_error of a chord": lambda last: chord([fail.s(), echo.s(1)], echo.s().on_error(on_error.s(last))).delay(),
}


@app.task(bind=True)
def start(self, name):
    """Returns the id of the last task."""
    if name in FLOWS:
        return FLOWS[name]().delay().id
    LINKS[name](self.request.id + "-last")
    return self.request.id + "-last"


@app.task
def careless(way):
    try:
        if way == "send":
            echo.apply_async([1], queue="forbidden")
        app.control.revoke(["a"] if way == "revoke" else [])
    except Exception:
        return "caught"
    if way == "wait":
        echo.delay(1).get(disable_sync_subtasks=False)
    return add.apply((1, 2)).result


@app.task
def gather(ids: list[str]) -> object:
    return app.GroupResult("all", [app.AsyncResult(one) for one in ids]).get(20, disable_sync_subtasks=False)


@app.task(serializer="pickle")
def pickled():
    pass


@app.task(bind=True)
def square(self, n):
    time.sleep(0.05)  # so that a kill finds runs in flight
    return [n * n, self.request.hostname == "guesthand"]


@app.task(bind=True)
def left(self: Task, value: object) -> list[object]:
    """The hosts leave this task to Celery's worker."""
    if not self.request.retries:
        raise self.retry(countdown=0)
    return [value, self.request.hostname == "guesthand", self.request.get("dry")]


@app.task(bind=True)
def endless(self: Task) -> None:
    print("endless has begun")
    time.sleep(600)

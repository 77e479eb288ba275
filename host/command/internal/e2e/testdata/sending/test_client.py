"""The same cases as in the other languages. The Go test starts the servers, and names them in the environment."""

import os
import unittest

import psycopg
from guesthand import client, testing
from guesthand.client import Client, FakeClient, Message, Sent
from opentelemetry.sdk.trace import TracerProvider


class Both:
    """What a host and the fake have in common."""

    def test_payloads(self):
        for payload, want in [({"tea": 1}, b'{"tea":1}'), ("é", b"\xc3\xa9"), (b"\xff", b"\xff"), (None, b"")]:
            self.assertEqual(self.jobs.wait(self.jobs.send("q", "echo", payload)), want)

    def test_odd_id(self):
        self.jobs.send("q", "echo", [7], id="../py ?&é")
        self.assertEqual(self.jobs.wait(Sent("q", "../py ?&é")).json(), [7])

    def test_key(self):
        sent = [self.jobs.send("q", "echo", key="py") for _ in range(2)]
        self.assertEqual([s.duplicate for s in sent], [False, True])

    def test_id_twice(self):
        sent = [self.jobs.send("q", "echo", payload, id="py-twice") for payload in ("tea", "cake")]
        self.assertEqual([self.jobs.wait(s) for s in sent], [b"tea", b"cake"])

    def test_duplicate_by_header(self):
        headers = {"guesthand-key": "py-header"}
        sent = [self.jobs.send("q", "echo", payload, headers=headers) for payload in ("tea", "cake")]
        self.assertEqual([(s.duplicate, self.jobs.wait(s)) for s in sent], [(False, b"tea"), (True, b"tea")])

    def test_no_result(self):
        self.assertEqual(self.jobs.send("q", "small", result=False).ticket, "")

    def test_failure(self):
        sent = self.jobs.send("q", "fail")
        self.assertRaisesRegex(client.Failed, "dead.*out of tea", self.jobs.wait, sent)

    def test_cancel(self):
        sent = self.jobs.send("q", "small", delay=3600)
        self.assertRaises(client.Timeout, self.jobs.wait, sent, timeout=0.05)
        self.jobs.cancel(sent)
        self.assertRaisesRegex(client.Failed, "cancelled", self.jobs.wait, sent)
        self.jobs.cancel(sent)

    def test_tree(self):
        failed, late = self.jobs.send("q", "fail"), self.jobs.send("q", "small", delay=3600)
        self.assertRaises(client.Failed, self.jobs.wait, failed)
        while not (tree := self.jobs.tree(failed)).ended:
            pass
        self.assertEqual((tree.state, tree.total, tree.dead, tree.failures[0].id), ("failed", 1, 1, failed.id))
        self.assertEqual(self.jobs.tree(late).waiting, 1)
        self.jobs.cancel_tree(late)
        self.assertRaisesRegex(client.Failed, "cancelled", self.jobs.wait, late)

    def test_many(self):
        sent = self.jobs.send_many("q", (Message("small", delay=3600) for _ in range(1001)))
        self.assertEqual(len({s.id for s in sent}), 1001)

    def test_cohort(self):
        id = self.jobs.open_cohort("q", then=Message("echo", "over"), timeout=3600).id
        self.assertEqual(self.jobs.add_members(id, [Message("fail"), *(Message("echo", n) for n in range(101))]), 102)
        self.jobs.seal_cohort(id)
        self.assertRaises(client.Conflict, self.jobs.add_members, id, [Message("echo")])
        end = self.jobs.wait_cohort(id)
        self.assertEqual((end.state, end.succeeded, end.dead), ("done", 101, 1))
        self.assertEqual([m.result.json() for m in self.jobs.members(id, "succeeded")], list(range(101)))
        self.assertEqual(self.jobs.wait(Sent("q", end.closing_id)), b"over")
        unwanted = self.jobs.cancel_cohort(self.jobs.open_cohort("q").id)
        self.assertEqual(self.jobs.wait_cohort(unwanted.id).state, "cancelled")


class Fake(Both, unittest.TestCase):
    def setUp(self):
        def fail(message):
            raise ValueError("out of tea")

        self.jobs = FakeClient()
        self.jobs.handle("echo", lambda message: message.payload)
        self.jobs.handle("fail", fail)

    def test_records(self):
        self.jobs.send_tx(None, "q", Message("mail", {"to": "Ada"}, priority="high"))
        self.jobs.signal("q", "a/b", "yes")
        [m] = self.jobs.messages
        self.assertEqual((m.queue, m.job, m.payload.json(), m.priority), ("q", "mail", {"to": "Ada"}, "high"))
        self.assertEqual(self.jobs.signals, [("q", "a/b", b"yes")])

    def test_helper_for_handlers(self):
        self.assertEqual(testing.run(lambda message: message.text.upper(), "tea").text, "TEA")


class Real(Both, unittest.TestCase):
    def setUp(self):
        self.jobs = Client()
        self.addCleanup(self.jobs.close)

    def test_merged(self):
        old, _ = self.jobs.send_many("q", [Message("newest", text, headers={"Topic": "py"}) for text in ("old", "new")])
        self.assertEqual(self.jobs.wait(old), b"new")
        self.assertEqual(self.jobs.status(old).state, "merged")

    def test_delay_of_a_closing_message(self) -> None:
        opened = self.jobs.open_cohort("q", then=Message("header", "Guesthand-Cohort-Delay", delay=0.25))
        self.assertEqual(self.jobs.wait(Sent("q", self.jobs.seal_cohort(opened.id).closing_id)), b"250")

    def test_priority(self):
        self.assertEqual(self.jobs.wait(self.jobs.send("q", "header", "Guesthand-Priority", priority="low")), b"low")

    def test_trace(self):
        with TracerProvider().get_tracer("shop").start_as_current_span("order") as span:
            sent = self.jobs.send("q", "header", "traceparent")
        self.assertIn(f"{span.get_span_context().trace_id:032x}", self.jobs.wait(sent).text)

    def test_signal(self):
        self.assertEqual(self.jobs.signal("q", "py/..", "yes"), [])
        self.assertEqual(self.jobs.wait(self.jobs.send("q", "approve", "py/..")), b"yes")

    def test_progress(self):
        sent = self.jobs.send("q", "report")

        def cancel(progress):
            self.assertEqual(progress, client.Progress(0.5, "half"))
            self.jobs.cancel(sent)

        self.assertRaisesRegex(client.Failed, "cancelled", self.jobs.wait, sent, 60, on_progress=cancel)

    def test_broker_without_keys(self):
        self.assertEqual(self.jobs.wait(self.jobs.send("keyless", "echo", "x")), b"x")
        self.assertRaises(client.Unsupported, self.jobs.send, "keyless", "echo", key="mine")

    def test_part_of_a_batch(self):
        with self.assertRaises(client.TooLarge) as raised:
            self.jobs.send_many("q", [Message("small"), Message("small", bytes(2000)), Message("small")])
        self.assertEqual([bool(s.error) for s in raised.exception.sent], [False, True, False])

    def test_errors(self):
        foreign = os.environ["FOREIGN_URL"]
        for kind, cause, call in [
            (client.Unauthorized, "token", lambda: Client(token="wrong").send("q", "echo", bytes(3 << 20))),
            (client.Forbidden, "role send", lambda: Client(token="read").send("q", "echo")),
            (client.Forbidden, "role send", lambda: Client(token="read").wait(Sent("q", "7"), 0)),
            (client.NotFound, "nowhere", lambda: self.jobs.send("nowhere", "echo")),
            (client.NotFound, "nowhere", lambda: self.jobs.wait(Sent("nowhere", "7"), 1)),
            (client.TooLarge, "bytes", lambda: self.jobs.send("q", "echo", bytes(25 << 20))),
            (client.Invalid, "JSON", lambda: self.jobs.send("q", "echo", {1})),
            (client.Invalid, "URL", lambda: Client("localhost:7070")),
            (client.Invalid, "line break", lambda: Client(token="send\n")),
            (client.BadAnswer, "<html>", lambda: Client(foreign + "/html").send("q", "echo")),
            (client.BadAnswer, "{}", lambda: Client(foreign + "/empty").send("q", "echo")),
            (client.BadAnswer, "302", lambda: Client(foreign + "/moved").send("q", "echo")),
            (client.Unavailable, "no answer", lambda: Client(foreign + "/cut", retry_for=0).send("q", "echo")),
            (client.Unavailable, "is away", lambda: Client(foreign + "/away", retry_for=0).send("q", "echo")),
        ]:
            with self.subTest(cause):
                self.assertRaisesRegex(kind, cause, call)

    def test_next_host(self):
        jobs = Client([os.environ["FOREIGN_URL"] + "/away", os.environ["GUESTHAND_URL"]])
        self.assertEqual(self.jobs.wait(jobs.send("q", "echo", "x")), b"x")

    def test_no_repeat_in_a_full_store(self):
        jobs = Client([os.environ["FOREIGN_URL"] + "/full", os.environ["GUESTHAND_URL"]])
        self.assertRaisesRegex(client.Unavailable, "no room", jobs.deploy, "job", b"module")

    def test_transaction(self):
        message = Message("echo", b"\\\xff", key="py-tx", priority="high")
        with psycopg.connect(os.environ["DATABASE_URL"]) as db, db.cursor() as cursor:
            undone = self.jobs.send_tx(cursor, "q", message)
            db.rollback()
            sent = self.jobs.send_tx(cursor, "q", message)
            self.assertTrue(self.jobs.send_tx(cursor, "q", message).duplicate)
            self.assertRaises(client.NotFound, self.jobs.send_tx, cursor, "nowhere", message)
        self.assertEqual(self.jobs.wait(sent), b"\\\xff")
        self.assertEqual(self.jobs.status(undone).state, "unknown")

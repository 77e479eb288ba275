"""The same steps as in the other languages. The Go test starts the host, and builds backend.wasm."""

import time
import unittest
from datetime import date, datetime, timedelta
from pathlib import Path

from guesthand import client
from guesthand.client import Client, FakeClient


class Backend(unittest.TestCase):
    def test_from_draft_to_erasure(self):
        hosts, job, module = Client(), "py-job", Path("backend.wasm").read_bytes()
        sidecar = "config = { region = 'eu' }\nhttp = { allow = ['shop.invalid'] }"
        new = {"plan": "basic", "customer": "py", "secrets": {"KEY": "one"}, "sidecar": sidecar}
        trial = hosts.try_draft(job, module, "ask", answers=[{"url": "/orders", "body": {"id": 7}}], **new)
        self.assertEqual(trial["result"], '{"id":7}')
        self.assertEqual([trial["log"][0]["text"], trial["requests"][0]["status"]], ["run 1", 200])
        self.assertEqual(trial["sends"][0]["payload"], "later")
        self.assertRaises(client.Refused, hosts.deploy, job, module, plan="basic", sidecar="timeout = '1h'")
        self.assertRaises(client.Invalid, hosts.deploy, job, "backend.wasm")

        self.assertEqual(hosts.deploy(job, module, **new)["version"], 1)
        hosts.set_secrets(job, {"KEY": "two"})
        self.assertEqual(hosts.set_sidecar(job, hosts.sidecar(job).replace("eu", "us"))["version"], 2)
        self.assertEqual(hosts.secrets(job), ["KEY"])
        self.assertEqual(hosts.wait(hosts.send("q", job)).text, "1 two us")
        self.assertEqual(hosts.try_draft(job, module)["result"], "2 two us")

        made = hosts.set_schedule("py", "q", job, {"a": 1}, cron="0 6 1 1 *", timezone="Asia/Tokyo", headers={"A": "b"})
        self.assertEqual([t[4:] for t in made["upcoming"]], ["-01-01T06:00:00+09:00"] * 3)
        self.assertRaises(client.Refused, hosts.set_schedule, "py", "q", job, every=timedelta(seconds=5))
        self.assertIn("paused", hosts.pause_schedule("py"))
        self.assertNotIn("paused", hosts.resume_schedule("py"))
        bounded = hosts.set_schedule("py-2", "q", job, every="1d", start=datetime(2100, 1, 1, 7), end=date(2100, 1, 2))
        self.assertEqual(bounded["upcoming"], ["2100-01-01T07:00:00Z", "2100-01-02T07:00:00Z"])
        self.assertEqual([s["schedule"] for s in hosts.schedules("py")], ["py", "py-2"])
        self.assertEqual([hosts.remove_schedule("py-2"), hosts.remove_schedule("py-2")], [True, False])

        lines = hosts.logs(job=job, since=datetime.now() - timedelta(hours=1))["items"]
        self.assertEqual([line["text"] for line in lines], ["run 1"])
        self.assertEqual(hosts.usage(customer="py")["total"]["runs"], 1)
        hosts.pause_customer("py")
        self.assertIn("paused", next(c for c in hosts.customers()["items"] if c["customer"] == "py"))
        hosts.resume_customer("py")
        hosts.deploy("py-other", module, **new)
        hosts.remove_handler("py-other")
        self.assertEqual(hosts.erase_customer("py")["handlers"], [job])
        self.assertRaises(client.NotFound, hosts.schedule, "py")

    def test_runs_dead_letters_values_rollbacks_and_plans(self):
        hosts, customer, job, module = Client(), "py_B", "py-b", Path("backend.wasm").read_bytes()
        for region in "eu", "us":
            sidecar = f"timeout = '20s'\nconfig = {{ region = '{region}' }}"
            hosts.deploy(job, module, plan="basic", customer=customer, sidecar=sidecar)
        self.assertEqual([hosts.rollback(job)["version"], hosts.rollback(job, 2)["version"]], [1, 2])
        self.assertRaises(client.Invalid, hosts.rollback, job, 0)

        hosts.wait(hosts.send("q", job, "fill"))
        self.assertEqual(len(hosts.value_keys(job, "a b&")), 1001)
        self.assertEqual(hosts.value_keys(job, b"\xff"), [b"\xff\1"])
        self.assertEqual([hosts.value(job, b"\xff\1"), hosts.value(job, "a b&7").text], [b"\xfe\2", ""])
        hosts.delete_value(job, b"\xff\1")
        self.assertRaises(client.NotFound, hosts.value, job, b"\xff\1")

        def dead(*replays):
            deadline = time.monotonic() + 60
            while True:
                letters = hosts.dead_letters("q", customer=customer)
                if tuple(letter["replays"] for letter in letters) == replays:
                    return letters
                self.assertLess(time.monotonic(), deadline, f"got {letters}, want dead letters with replays {replays}")
                time.sleep(0.02)

        failing, earlier = hosts.send("q", job, "fail"), datetime.now() - timedelta(hours=1)
        self.assertRaises(client.Failed, hosts.wait, failing)
        [run] = hosts.runs(customer=customer, since=earlier, limit=1)["items"]
        self.assertEqual([run["id"], "out of tea" in run["error"]], [failing.id, True])
        self.assertEqual(hosts.runs(customer=customer, before=earlier)["items"], [])
        hosts.send("q", job, "fail")
        first, second = dead(0, 0)
        self.assertEqual([first["id"], first["payload"]], [failing.id, "fail"])
        self.assertEqual(hosts.dead_letters("q", job=job, after=first["entry"]), [second])
        hosts.drop_dead("q", second["entry"])
        hosts.replay_dead("q", first["entry"])
        dead(1)
        self.assertEqual(hosts.replay_customer(customer), 1)
        dead(2)

        def listed():
            return next(c for c in hosts.customers()["items"] if c["customer"] == customer)

        hosts.deploy("py-c", module, plan="basic", customer=customer)
        self.assertRaises(client.Refused, hosts.change_plan, customer, "free")
        hosts.remove_handler("py-c")
        for name in "py-b1", "py-b2":
            hosts.set_schedule(name, "q", job, cron="0 6 1 1 *")
        change = hosts.preview_plan(customer, "free")
        [moved] = change["handlers"]
        self.assertEqual([moved["job"], moved["from"], len(change["held_schedules"])], [job, "basic", 1])
        self.assertIn("timeout", moved["lowered"][0])
        self.assertEqual(listed()["plans"], ["basic"])
        self.assertEqual(hosts.change_plan(customer, "free")["plan"], "free")
        hosts.send("q", job, delay=3600)
        self.assertEqual([listed()["plans"], listed()["waiting"]], [["free"], 1])
        self.assertIn("plan", hosts.usage(customer=customer, by="plan")["items"][0])

        held = hosts.preview_erasure(customer)
        self.assertEqual([held["handlers"], held["values"], held["schedules"], held["dead"]], [[job], 1001, 2, 1])
        self.assertEqual(hosts.erase_customer(customer)["handlers"], [job])

    def test_fake_says_what_it_lacks(self):
        self.assertRaises(client.Unsupported, FakeClient().customers)

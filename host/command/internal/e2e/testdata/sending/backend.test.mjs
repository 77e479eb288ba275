// The same steps as in the other languages. The Go test starts the host, and builds backend.wasm.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, FakeClient } from "guesthand/client";

test("from a draft to the erasure", async () => {
  const [hosts, job, module] = [new Client(), "js-job", readFileSync("backend.wasm")];
  const first = { plan: "basic", customer: "js", secrets: { KEY: "one" }, sidecar: "config = { region = 'eu' }\nhttp = { allow = ['shop.invalid'] }" };
  await assert.rejects(hosts.tryDraft(job, module, "ask", { ...first, answer: [] }), { code: "invalid" });
  await assert.rejects(hosts.deploy(job, module, { ...first, secrets: { KEY: undefined } }), { code: "invalid" });
  const trial = await hosts.tryDraft(job, module, "ask", { ...first, answers: [{ url: "/orders", body: { id: 7 } }] });
  assert.deepEqual([trial.result, trial.log[0].text, trial.requests[0].status], ['{"id":7}', "run 1", 200]);
  assert.deepEqual([trial.sends[0].payload, trial.sends[0].delayMs], ["later", 0]);
  await assert.rejects(hosts.deploy(job, module, { plan: "basic", sidecar: "timeout = '1h'" }), { code: "refused" });
  await assert.rejects(hosts.deploy(job, "backend.wasm"), { code: "invalid" });

  assert.equal((await hosts.deploy(job, module, first)).version, 1);
  await hosts.setSecrets(job, { KEY: "two" });
  assert.equal((await hosts.setSidecar(job, (await hosts.sidecar(job)).replace("eu", "us"))).version, 2);
  assert.deepEqual(await hosts.secrets(job), ["KEY"]);
  assert.equal((await hosts.wait(await hosts.send("q", job))).text, "1 two us");
  assert.equal((await hosts.tryDraft(job, module)).result, "2 two us");

  const made = await hosts.setSchedule("js", "q", job, { a: 1 }, { cron: "0 6 1 1 *", timezone: "Asia/Tokyo", headers: { A: "b" } });
  assert.deepEqual(made.upcoming.map((time) => time.slice(4)), Array(3).fill("-01-01T06:00:00+09:00"));
  await assert.rejects(hosts.setSchedule("js", "q", job, "", { every: 5000 }), { code: "refused" });
  assert.ok((await hosts.pauseSchedule("js")).paused);
  assert.ok(!(await hosts.resumeSchedule("js")).paused);
  const bounded = await hosts.setSchedule("js-2", "q", job, "", { every: "1d", start: new Date("2100-01-01T07:00Z"), end: "2100-01-02" });
  assert.deepEqual(bounded.upcoming, ["2100-01-01T07:00:00Z", "2100-01-02T07:00:00Z"]);
  const names = [];
  for await (const { schedule } of hosts.schedules("js")) names.push(schedule);
  assert.deepEqual(names, ["js", "js-2"]);
  assert.deepEqual([await hosts.removeSchedule("js-2"), await hosts.removeSchedule("js-2")], [true, false]);

  assert.deepEqual((await hosts.logs({ job, since: new Date(Date.now() - 3_600_000) })).items.map((line) => line.text), ["run 1"]);
  const { total } = await hosts.usage({ customer: "js" });
  assert.ok(total.runs === 1 && total.cpuMs > 0);
  await hosts.pauseCustomer("js");
  assert.ok((await hosts.customers()).items.find((one) => one.customer === "js").paused);
  await hosts.resumeCustomer("js");
  await hosts.deploy("js-other", module, first);
  await hosts.removeHandler("js-other");
  assert.deepEqual((await hosts.eraseCustomer("js")).handlers, [job]);
  await assert.rejects(hosts.schedule("js"), { code: "not_found" });
});

test("the fake says what it lacks", () => assert.rejects(new FakeClient().customers(), { code: "unsupported" }));

test("runs, dead letters, values, rollbacks and plans", async () => {
  const [hosts, customer, job, module] = [new Client(), "js_B", "js-b", readFileSync("backend.wasm")];
  for (const region of ["eu", "us"]) await hosts.deploy(job, module, { plan: "basic", customer, sidecar: `timeout = '20s'\nconfig = { region = '${region}' }` });
  assert.equal((await hosts.rollback(job)).version, 1);
  assert.equal((await hosts.rollback(job, 2)).version, 2);
  await assert.rejects(hosts.rollback(job, NaN), { code: "invalid" });

  await hosts.wait(await hosts.send("q", job, "fill"));
  const binary = Buffer.from([0xff, 1]);
  assert.equal((await hosts.valueKeys(job, "a b&")).length, 1001);
  assert.deepEqual(await hosts.valueKeys(job, binary), [binary]);
  assert.deepEqual([[...(await hosts.value(job, binary)).bytes], (await hosts.value(job, "a b&7")).text], [[0xfe, 2], ""]);
  await hosts.deleteValue(job, binary);
  await assert.rejects(hosts.value(job, binary), { code: "not_found" });

  const dead = async (count, replays) => {
    for (const deadline = Date.now() + 60_000; ; await setTimeout(20)) {
      const letters = await hosts.deadLetters("q", { customer });
      if (letters.length === count && letters.at(-1).replays === replays) return letters;
      assert.ok(Date.now() < deadline, `got ${JSON.stringify(letters)}, want ${count} dead letters, the last after ${replays} replays`);
    }
  };
  const failing = await hosts.send("q", job, "fail");
  await assert.rejects(hosts.wait(failing), { code: "failed" });
  const { items: [run, ...others] } = await hosts.runs({ customer, limit: 1, since: new Date(Date.now() - 3_600_000) });
  assert.deepEqual([run.id, run.error.includes("out of tea"), others], [failing.id, true, []]);
  assert.deepEqual((await hosts.runs({ customer, before: new Date(Date.now() - 3_600_000) })).items, []);
  await hosts.send("q", job, "fail");
  const [first, second] = await dead(2, 0);
  assert.deepEqual([first.id, first.payload], [failing.id, "fail"]);
  assert.deepEqual(await hosts.deadLetters("q", { job, after: first.entry }), [second]);
  await hosts.dropDead("q", second.entry);
  await hosts.replayDead("q", first.entry);
  await dead(1, 1);
  assert.equal(await hosts.replayCustomer(customer), 1);
  await dead(1, 2);

  const listed = async () => (await hosts.customers()).items.find((one) => one.customer === customer);
  await hosts.deploy("js-c", module, { plan: "basic", customer });
  await assert.rejects(hosts.changePlan(customer, "free"), { code: "refused" });
  await hosts.removeHandler("js-c");
  for (const name of ["js-b1", "js-b2"]) await hosts.setSchedule(name, "q", job, "", { cron: "0 6 1 1 *" });
  const { handlers: [moved], heldSchedules } = await hosts.previewPlan(customer, "free");
  assert.deepEqual([moved.job, moved.from, heldSchedules.length, (await listed()).plans], [job, "basic", 1, ["basic"]]);
  assert.match(moved.lowered.join(), /timeout/);
  assert.equal((await hosts.changePlan(customer, "free")).plan, "free");
  await hosts.send("q", job, "", { delay: 3_600_000 });
  const { plans, waiting } = await listed();
  assert.deepEqual([plans, waiting], [["free"], 1]);
  assert.ok((await hosts.usage({ customer, by: "plan" })).items[0].plan);

  const held = await hosts.previewErasure(customer);
  assert.deepEqual([held.handlers, held.values, held.schedules, held.dead], [[job], 1001, 2, 1]);
  assert.deepEqual((await hosts.eraseCustomer(customer)).handlers, [job]);
});

test("a rollback without a version is not repeated", async () => {
  let rollbacks = 0;
  const losing = (url, init) => (url.endsWith("/rollback") && ++rollbacks ? Promise.reject(new Error("lost")) : fetch(url, init));
  await assert.rejects(new Client({ fetch: losing }).rollback("js-b"), { code: "unavailable" });
  assert.equal(rollbacks, 1);
});

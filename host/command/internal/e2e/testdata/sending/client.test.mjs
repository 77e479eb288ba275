// The same cases as in the other languages. The Go test starts the servers, and names them in the environment.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Client, FakeClient } from "guesthand/client";
import pg from "pg";

const fake = new FakeClient();
fake.handle("echo", (message) => message.payload.bytes);
fake.handle("fail", () => Promise.reject(new Error("out of tea")));
const jobs = new Client();
const hour = 3_600_000;

function both(jobs) {
  test("payloads", async () => {
    for (const [payload, want] of [[{ tea: "é" }, '{"tea":"é"}'], ["é", "é"], [Uint8Array.of(1, 255).subarray(1), [255]], [undefined, ""]]) {
      const { bytes } = await jobs.wait(await jobs.send("q", "echo", payload));
      assert.deepEqual(bytes, Buffer.from(want));
    }
  });

  test("odd id", async () => {
    await jobs.send("q", "echo", [7], { id: ".." });
    assert.deepEqual((await jobs.wait({ queue: "q", id: ".." })).json(), [7]);
  });

  test("key", async () => {
    for (const want of [false, true]) assert.equal((await jobs.send("q", "echo", "", { key: "js" })).duplicate, want);
  });

  test("one id twice", async () => {
    const sent = await jobs.sendMany("q", ["tea", "cake"].map((payload) => ({ job: "echo", payload, id: "js-twice" })));
    assert.deepEqual(await Promise.all(sent.map(async (one) => (await jobs.wait(one)).text)), ["tea", "cake"]);
  });

  test("duplicate by header", async () => {
    for (const [payload, duplicate] of [["tea", false], ["cake", true]]) {
      const sent = await jobs.send("q", "echo", payload, { headers: { "guesthand-key": "js-header" } });
      assert.deepEqual([sent.duplicate, (await jobs.wait(sent)).text], [duplicate, "tea"]);
    }
  });

  test("no result", async () => {
    assert.equal((await jobs.send("q", "small", "", { result: false })).ticket, undefined);
  });

  test("unknown fields", async () => {
    await assert.rejects(jobs.send("q", "echo", "", { jobId: "7" }), { code: "invalid", message: /no jobId/ });
    await assert.rejects(jobs.sendMany("q", [{ job: "echo", data: 7 }]), { code: "invalid", message: /no data/ });
  });

  test("failure", async () => {
    await assert.rejects(jobs.wait(await jobs.send("q", "fail")), { code: "failed", message: /dead.*out of tea/ });
  });

  test("tree", async () => {
    const [failed, late] = await jobs.sendMany("q", [{ job: "fail" }, { job: "small", delay: hour }]);
    await assert.rejects(jobs.wait(failed), { code: "failed" });
    let tree;
    do tree = await jobs.tree(failed); while (!tree.ended);
    assert.deepEqual([tree.state, tree.total, tree.dead, tree.failures[0].id], ["failed", 1, 1, failed.id]);
    assert.equal((await jobs.tree(late)).waiting, 1);
    await jobs.cancelTree(late);
    await assert.rejects(jobs.wait(late), { code: "failed", message: /cancelled/ });
  });

  test("cancel", async () => {
    const sent = await jobs.send("q", "small", "", { delay: hour });
    await assert.rejects(jobs.wait(sent, { timeout: 50 }), { code: "timeout" });
    await jobs.cancel(sent);
    await assert.rejects(jobs.wait(sent), { code: "failed", message: /cancelled/ });
    await jobs.cancel(sent);
  });

  test("many", async () => {
    const sent = await jobs.sendMany("q", Array(1001).fill({ job: "small", delay: hour }));
    assert.equal(new Set(sent.map(({ id }) => id)).size, 1001);
  });

  test("cohort", async () => {
    const { id } = await jobs.openCohort("q", { then: { job: "echo", payload: "over" }, timeout: hour });
    const numbers = [...Array(101).keys()];
    assert.equal(await jobs.addMembers(id, [{ job: "fail" }, ...numbers.map((payload) => ({ job: "echo", payload }))]), 102);
    await jobs.sealCohort(id);
    await assert.rejects(jobs.addMembers(id, [{ job: "echo" }]), { code: "conflict" });
    const end = await jobs.waitCohort(id);
    assert.deepEqual([end.state, end.succeeded, end.dead], ["done", 101, 1]);
    const results = [];
    for await (const member of jobs.members(id, "succeeded")) results.push(member.result.json());
    assert.deepEqual(results, numbers);
    assert.equal((await jobs.wait({ queue: "q", id: end.closingId })).text, "over");
    const unwanted = await jobs.cancelCohort((await jobs.openCohort("q")).id);
    assert.equal((await jobs.waitCohort(unwanted.id)).state, "cancelled");
  });
}

describe("host", () => both(jobs));
describe("fake", () => both(fake));

test("a merged message has the result of the newest", async () => {
  const [old] = await jobs.sendMany("q", ["old", "new"].map((payload) => ({ job: "newest", payload, headers: { Topic: "js" } })));
  assert.equal((await jobs.wait(old)).text, "new");
  assert.equal((await jobs.status(old)).state, "merged");
});

test("the fake records", async () => {
  const fake = new FakeClient();
  await fake.sendTx(null, "q", { job: "mail", payload: { to: "Ada" }, priority: "high" });
  await fake.signal("q", "a/b", "yes");
  assert.deepEqual(fake.messages.map((m) => [m.queue, m.job, m.payload.json(), m.priority]), [["q", "mail", { to: "Ada" }, "high"]]);
  assert.deepEqual(fake.signals.map((s) => [s.queue, s.name, s.payload.text]), [["q", "a/b", "yes"]]);
});

const textOf = async (sending) => (await jobs.wait(await sending)).text;

test("the delay of a closing message", async () => {
  const { id } = await jobs.openCohort("q", { then: { job: "header", payload: "Guesthand-Cohort-Delay", delay: 250 } });
  assert.equal(await textOf({ queue: "q", id: (await jobs.sealCohort(id)).closingId }), "250");
});

test("priority", async () => {
  assert.equal(await textOf(jobs.send("q", "header", "Guesthand-Priority", { priority: "low" })), "low");
});

test("trace", async () => {
  const provider = new NodeTracerProvider();
  provider.register();
  await provider.getTracer("shop").startActiveSpan("order", async (span) => {
    assert.match(await textOf(jobs.send("q", "header", "traceparent")), new RegExp(span.spanContext().traceId));
  });
});

test("signal", async () => {
  assert.deepEqual(await jobs.wake("q", "js/..", "yes"), []);
  assert.equal(await textOf(jobs.send("q", "approve", "js/..")), "yes");
});

test("progress", async () => {
  const sent = await jobs.send("q", "report");
  const progress = await new Promise((onProgress, failed) => jobs.wait(sent, { onProgress, timeout: 60_000 }).catch(failed));
  await jobs.cancel(sent);
  assert.deepEqual(progress, { fraction: 0.5, text: "half" });
});

test("broker without keys", async () => {
  assert.equal(await textOf(jobs.send("keyless", "echo", "x")), "x");
  await assert.rejects(jobs.send("keyless", "echo", "x", { key: "mine" }), { code: "unsupported" });
});

test("part of a batch", async () => {
  const error = await jobs.sendMany("q", [0, 2000, 0].map((n) => ({ job: "small", payload: Buffer.alloc(n) }))).catch((e) => e);
  assert.deepEqual(error.sent.map((s) => s.error?.code), [undefined, "too_large", undefined]);
});

test("errors", async () => {
  const foreign = (path) => () => new Client({ urls: process.env.FOREIGN_URL + path, retryFor: 0 }).send("q", "echo");
  for (const [code, message, call] of [
    ["unauthorized", /token/, () => new Client({ token: "wrong" }).send("q", "echo", Buffer.alloc(3 << 20))],
    ["forbidden", /role send/, () => new Client({ token: "read" }).send("q", "echo")],
    ["forbidden", /role send/, () => new Client({ token: "read" }).status({ queue: "q", id: "7" })],
    ["not_found", /nowhere/, () => jobs.send("nowhere", "echo")],
    ["not_found", /nowhere/, () => jobs.status({ queue: "nowhere", id: "7" })],
    ["too_large", /bytes/, () => jobs.send("q", "echo", Buffer.alloc(25 << 20))],
    ["invalid", /JSON/, () => jobs.send("q", "echo", 1n)],
    ["invalid", /Promise/, () => jobs.send("q", "echo", Promise.resolve())],
    ["invalid", /URL/, async () => new Client({ urls: "localhost:7070" })],
    ["invalid", /line break/, async () => new Client({ token: "send\n" })],
    ["bad_answer", /<html>/, foreign("/html")],
    ["bad_answer", /{}/, foreign("/empty")],
    ["bad_answer", /302/, foreign("/moved")],
    ["unavailable", /no answer/, foreign("/cut")],
    ["unavailable", /is away/, foreign("/away")],
  ]) {
    await assert.rejects(call, { name: "ClientError", code, message });
  }
});

test("next host", async () => {
  const urls = [process.env.FOREIGN_URL + "/away", process.env.GUESTHAND_URL];
  assert.equal(await textOf(new Client({ urls }).send("q", "echo", "x")), "x");
});

test("no repeat in a full store", async () => {
  const urls = [process.env.FOREIGN_URL + "/full", process.env.GUESTHAND_URL];
  const call = new Client({ urls }).deploy("job", Buffer.from("module"));
  await assert.rejects(call, { name: "ClientError", code: "unavailable", message: /no room/ });
});

test("transaction", async (t) => {
  const db = new pg.Client(process.env.DATABASE_URL);
  await db.connect();
  t.after(() => db.end());
  const message = { job: "echo", payload: "\\é", key: "js-tx", priority: "high" };
  await db.query("BEGIN");
  const undone = await jobs.sendTx(db, "q", message);
  await db.query("ROLLBACK; BEGIN");
  const sent = await jobs.sendTx(db, "q", message);
  assert.ok((await jobs.sendTx(async (text, values) => (await db.query(text, values)).rowCount, "q", message)).duplicate);
  await assert.rejects(jobs.sendTx(db, "nowhere", message), { code: "not_found" });
  await db.query("COMMIT");
  assert.equal(await textOf(sent), "\\é");
  assert.equal((await jobs.status(undone)).state, "unknown");
});

// See main.go.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Client } from "guesthand/client";

const mode = process.argv[2];
const [count, size] = process.argv.slice(3).map(Number);
const jobs = new Client({ retryFor: 120_000, autoKeys: mode === "client" });

const withClient = (payloads) => jobs.sendMany("q", payloads.map((payload) => ({ job: "job", payload })));

async function byHand(payloads) {
  const messages = payloads.map((payload) => ({
    job: "job",
    payload_base64: Buffer.from(JSON.stringify(payload)).toString("base64"),
    key: mode === "hand" ? crypto.randomUUID() : undefined,
  }));
  const response = await fetch(`${process.env.GUESTHAND_URL}/v1/queues/q/messages`, { method: "POST", body: JSON.stringify({ messages }) });
  assert.ok((await response.json()).messages.every((sent) => !sent.error));
}

const send = mode.startsWith("client") ? withClient : byHand;
const began = performance.now();
for (let first = 0; first < count; first += size) {
  await send(Array.from({ length: size }, (_, i) => ({ n: first + i, text: "x".repeat(200) })));
}
console.log("%s %s", (performance.now() - began) / 1000, readFileSync("/proc/self/status", "utf8").match(/VmHWM:\s*(\d+)/)[1]);

import assert from "node:assert/strict";
import { FakeClient } from "guesthand/client";
import { run } from "guesthand/testing";

// @ts-expect-error: the types know the priorities
await assert.rejects(new FakeClient().send("q", "greet", "", { priority: "urgent" }), { code: "invalid" });
await assert.rejects(run("missing.wasm"), /missing.wasm/);
assert.equal((await run("greet.wasm")).outcome, "permanent");
console.log((await run("greet.wasm", "Ada")).result.text);

// Runs in a new project, under node --test and under Vitest.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import axios from "axios";
import got from "got";
import * as sdk from "guesthand";
import { load, run, runSample, samples } from "guesthand/testing";
import ky from "ky";
import nodeFetch from "node-fetch";
import Stripe from "stripe";
import * as undici from "undici";

const { test } = await (process.env.VITEST ? import("vitest") : import("node:test"));
const shop = await load(() => import("./shop.ts"));

const seen = [];
const listener = http.createServer((request, response) => response.end(String(seen.push(request.url)))).unref();
await new Promise((listening) => listener.listen(0, "127.0.0.1", listening));
const { port } = listener.address();
const local = `http://127.0.0.1:${port}`;

const kept = fetch;
const post = { method: "POST", body: "tea" };
const clients = {
  fetch: async (url) => (await fetch(url, post)).text(),
  kept: async (url) => (await kept(url, post)).text(),
  dispatcher: async (url) => (await fetch(url, { ...post, dispatcher: new undici.ProxyAgent(local) })).text(),
  undici: async (url) => (await undici.request(url, post)).body.text(),
  axios: async (url) => (await axios.post(url, "tea")).data,
  proxied: async (url) => (await axios.post(url, "tea", { proxy: { protocol: "http", host: "127.0.0.1", port } })).data,
  got: (url) => got(url, post).text(),
  ky: (url) => ky(url, post).text(),
  nodeFetch: async (url) => (await nodeFetch(url, post)).text(),
  node: (url) => new Promise((resolve, reject) => (url.startsWith("https") ? https : http)
    .request(url, post, (response) => resolve(response.toArray().then(String))).on("error", reject).end("tea")),
};
const echo = ({ method, url, text }) => ({ body: `${method} ${url} ${text}` });

for (const [name, client] of Object.entries(clients)) {
  test(`${name} goes to the mock, and is refused without one`, async () => {
    for (const url of [`${local}/a`, "https://shop.invalid/a?b=c", "http://shop.invalid:81/a"]) {
      const mocked = await run(() => client(url), "", { server: echo });
      assert.deepEqual([mocked.error, mocked.result.text], ["", `POST ${url} tea`]);
      if (!url.startsWith(local)) assert.match((await run(() => client(url))).error, /refused a request to https?:\/\/shop.invalid.*expected.json/);
    }
    assert.deepEqual(seen, []);
  });
}

test("redirects, and an SDK that was made earlier", async () => {
  const server = (request) => (request.url.endsWith("/old") ? Response.redirect("https://shop.invalid/new", 307) : echo(request));
  for (const client of [clients.fetch, clients.axios]) {
    assert.equal((await run(() => client("https://shop.invalid/old"), "", { server })).result.text, "POST https://shop.invalid/new tea");
  }
  const stripe = new Stripe("sk_test_1", { host: "stripe.invalid" });
  const { result } = await run(() => stripe.customers.create({ name: "Ada" }), "", { server: ({ text, headers }) => ({ body: [text, headers.authorization] }) });
  assert.deepEqual(result.json(), ["name=Ada", "Bearer sk_test_1"]);
});

test("nothing gets past a mock", async () => {
  const own = await run(() => undici.request(local, { dispatcher: new undici.Agent() }), "", { server: echo });
  assert.match(own.error, /would bypass the mock/);
  const { promise: ended, resolve } = Promise.withResolvers();
  let late;
  await run(() => void (late = ended.then(() => Promise.allSettled([clients.fetch(local), clients.axios(local)]))), "", { server: echo });
  resolve();
  assert.deepEqual((await late).map(({ status }) => status), ["rejected", "rejected"]);
  await assert.rejects(run(() => fetch(local).catch(String), "", { server: () => assert.fail("wrong request") }), /wrong request/);
  assert.deepEqual(seen, []);
});

test("loopback, other sockets, and requests after a run are as before", async () => {
  const connect = () => new Promise((resolve, reject) => net.connect(port, "localhost", function () { resolve(void this.end()); }).on("error", reject));
  assert.equal((await run(() => clients.fetch(local).then(connect), "", { server: echo })).error, "");
  assert.equal((await run(async () => `${await clients.fetch(local)} ${await clients.axios(local)}`)).result.text, "1 2");
  assert.equal(await clients.fetch(local), "3");
  assert.equal(fetch, kept);
  seen.length = 0;
});

test("without the marker, a request warns once and goes on", () => {
  const script = `const { run } = require("guesthand/testing"), proxy = { protocol: "http", host: "127.0.0.1" };
    const server = require("http").createServer((q, r) => r.end("sent")).unref().listen(0, proxy.host, async () => {
      const get = () => require("axios").get("http://shop.invalid/secret", { proxy: { ...proxy, port: server.address().port } });
      console.log((await run(async () => (await get(), await get()).data)).result.text);
      server.closeAllConnections();
    });`;
  fs.renameSync(".guesthand-no-network", "marker");
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=commonjs", "-e", script], { encoding: "utf8" });
  fs.renameSync("marker", ".guesthand-no-network");
  assert.equal(stdout, "sent\n");
  assert.match(stderr, /^[^\n]*warning: a request to http:\/\/shop.invalid goes to the network[^\n]*\n$/);
});

test("a closing job, settings and the import of the SDK", async () => {
  const members = [{ result: { price: 3 } }, { state: "dead", error: "no" }, { result_base64: btoa('{"price": 4}') }];
  assert.equal((await run(shop, "close", { members })).result.text, "7");
  assert.equal((await run((message) => message.json().dead, "", { members })).result.text, "1");
  assert.match((await run(() => [...guesthand.cohortMembers("1")], "", { members })).error, /not granted/);
  assert.match((await run(() => [...guesthand.cohortMembers("1")])).error, /give members/);
  assert.deepEqual(Object.keys(sdk).filter((name) => name !== "default").sort(), Object.keys(guesthand).sort());
  const loaded = await load(async () => ((top) => ({ default: () => [top, sdk.secret("b"), process.env.a] }))(sdk.config("a")), { config: { a: "1" } });
  assert.deepEqual((await run(loaded, "", { secrets: { b: "2" } })).result.json(), ["1", "2", "1"]);
  await assert.rejects(run(shop, "", { sever: echo }), /cannot use "sever"/);
  assert.match((await run(() => new Promise(() => {}), "", { timeout: 1 })).error, /^timeout/);
});

test("samples end as in guesthand test", async () => {
  const module = fs.readFileSync("tested.jsonl", "utf8").trim().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(samples(), module.map(({ payload }) => `payloads/${payload}`));
  // The engines differ in JSON's errors and in the names of functions, and the host adds reasons in brackets.
  const sameText = (text) => text.replace(/(payload): .*| at .*| \(.*/, "$1");
  for (const { payload, outcome, delay_ms: delay, error, result, want = "" } of module) {
    const native = await runSample(shop, `payloads/${payload}`);
    assert.equal(want !== "", payload.endsWith(".fails"), `${payload}: ${want}`);
    assert.deepEqual([payload, native.outcome, native.delay, sameText(native.error), native.result.text, native.mismatch.split("\n")[0]],
      [payload, outcome, delay, sameText(error), result, want && `want ${want}`]);
  }
  assert.match((await runSample(shop, "payloads/bug.fails")).mismatch, /RangeError: bug at .*\(shop.ts:\d+\)\n[^]*shop.ts:\d+:\d+/);
});

test("a sample's members, and a key that needs a host", async () => {
  fs.mkdirSync("more", { recursive: true });
  for (const name of ["a", "b"]) fs.writeFileSync(`more/${name}`, "close");
  fs.writeFileSync("more/expected.json", '\ufeff{"a": {"members": [{"result": {"price": 2}}], "result": 2},\r\n"b": {"tcp": []}}');
  assert.equal((await runSample(shop, "more/a")).mismatch, "");
  await assert.rejects(runSample(shop, "more/b"), /expected.json: b: .*"tcp"/);
});

test("msw and nock answer without a mock", async () => {
  const [msw, { setupServer }] = await Promise.all([import("msw"), import("msw/node")]);
  const both = async () => (await run(() => Promise.all([clients.fetch, clients.axios].map((client) => client("https://shop.invalid/a"))))).result.text;
  const server = setupServer(msw.http.post("https://shop.invalid/a", () => new Response("msw")));
  server.listen();
  assert.equal(await both(), '["msw","msw"]');
  server.close();
  const { default: nock } = await import("nock");
  nock("https://shop.invalid").post("/a").twice().reply(200, "nock");
  assert.equal(await both(), '["nock","nock"]');
  for (const client of [clients.fetch, clients.axios]) {
    assert.match((await run(() => client("https://other.invalid"))).log, /refused a request/);
    assert.equal((await run(() => client("https://other.invalid/"), "", { server: echo })).result.text, "POST https://other.invalid/ tea");
  }
});

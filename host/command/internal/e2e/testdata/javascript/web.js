// Checks the web's API and Node's modules, as far as handlers have them. TestWebAPI runs it.
import { createHash, createHmac, pbkdf2Sync, randomInt, timingSafeEqual } from "node:crypto";
import EventEmitter, { once } from "events";
import { pipeline, Readable, Transform } from "stream";
import { promisify, inspect } from "util";
import { gunzipSync, gzipSync } from "zlib";
import { readFileSync } from "fs";
import path from "path";

const failures = [];
let checks = 0;
function equal(what, got, want) {
  checks++;
  if (JSON.stringify(got) !== JSON.stringify(want))
    failures.push(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}
function error(call) {
  try {
    call();
  } catch (e) {
    return e.name;
  }
}
const hex = (data) => Buffer.from(data).toString("hex");
const fox = "The quick brown fox jumps over the lazy dog";
const foxHMAC = "f7bc83f430538424b13298e6aa6fb143ef4d59a14946175997479dbc2d1a3cd8"; // with the key "key"

function texts() {
  equal("URL", new URL("../x?a=1#h", "https://Bücher.de/a/b/c").href, "https://xn--bcher-kva.de/a/x?a=1#h");
  equal("URLSearchParams", String(new URLSearchParams({ a: "1 2", b: "ä" })), "a=1+2&b=%C3%A4");
  equal("btoa", [btoa("hällo"), error(() => btoa("€"))], ["aORsbG8=", "InvalidCharacterError"]);
  equal("atob", [atob(" aGk= "), atob("aGk"), error(() => atob("a"))], ["hi", "hi", "InvalidCharacterError"]);
  equal("TextEncoder", hex(new TextEncoder().encode("€\ud800")), "e282acefbfbd");
  equal("TextDecoder", new TextDecoder("latin1").decode(new Uint8Array([0xe4, 0x80])), "ä€");
  const decoder = new TextDecoder();
  const parts = [[0xe2], [0x82], [0xac, 0x41]].map((part) => decoder.decode(new Uint8Array(part), { stream: true }));
  equal("TextDecoder in parts", parts, ["", "", "€A"]);
  equal(
    "TextDecoder, fatal",
    error(() => new TextDecoder("utf-8", { fatal: true }).decode(new Uint8Array([0xff]))),
    "TypeError",
  );
  equal(
    "Buffer",
    [Buffer.from("aGk_", "base64url").toString("hex"), Buffer.from("ä").toString("base64url"), hex([255])],
    ["68693f", "w6Q", "ff"],
  );
}

async function hashes() {
  equal("md5", createHash("md5").update("hel").update("lo").digest("hex"), "5d41402abc4b2a76b9719d911017c592");
  equal("sha1", createHash("sha1").update("hello").digest("hex"), "aaf4c61ddcc5e8a2dabede0f3b482cd9aea9434d");
  equal("sha384", createHash("sha384").update("abc").digest("hex").slice(0, 16), "cb00753f45a35e8b");
  equal("sha512", createHash("sha512").update("abc").digest("hex").slice(0, 16), "ddaf35a193617aba");
  equal("HMAC", createHmac("sha256", "key").update(fox).digest("hex"), foxHMAC);
  equal("HMAC, long key", createHmac("sha256", "k".repeat(65)).update("").digest("hex").length, 64);
  equal(
    "pbkdf2",
    pbkdf2Sync("password", "salt", 2, 20, "sha1").toString("hex"),
    "ea6c014dc72d6f8ccd1ed92ace1d41f0d8de8957",
  );
  equal("guesthand.digest", hex(guesthand.digest("sha256", fox, "key")), foxHMAC);
  const data = new TextEncoder().encode(fox);
  const algorithm = { name: "HMAC", hash: "SHA-256" };
  const key = await crypto.subtle.importKey("raw", new TextEncoder().encode("key"), algorithm, false, [
    "sign",
    "verify",
  ]);
  const signature = await crypto.subtle.sign("HMAC", key, data);
  equal("sign", hex(signature), foxHMAC);
  equal(
    "verify",
    [await crypto.subtle.verify("HMAC", key, signature, data), await crypto.subtle.verify("HMAC", key, data, data)],
    [true, false],
  );
  equal("export", await crypto.subtle.exportKey("raw", key).catch((e) => e.name), "InvalidAccessError");
  equal(
    "encrypt",
    await crypto.subtle.encrypt({ name: "AES-OCB" }, key, data).catch((e) => e.name),
    "NotSupportedError",
  );
  equal(
    "randomUUID",
    /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/.test(crypto.randomUUID()),
    true,
  );
  equal(
    "getRandomValues",
    crypto.getRandomValues(new Uint32Array(4)).some((n) => n > 0),
    true,
  );
  equal("randomInt", [0, 1, 2].includes(randomInt(3)), true);
  equal("timingSafeEqual", timingSafeEqual(Buffer.from("a"), Buffer.from("b")), false);
}

function values() {
  const value = {
    date: new Date(0),
    map: new Map([[1, new Set([2])]]),
    bytes: Buffer.from("hi"),
    error: new RangeError("far"),
  };
  value.self = value;
  const copy = structuredClone(value);
  equal(
    "structuredClone",
    [
      copy !== value,
      copy.self === copy,
      copy.map.get(1).has(2),
      copy.date.getTime(),
      copy.bytes.constructor.name,
      copy.error instanceof RangeError,
      copy.error.message,
    ],
    [true, true, true, 0, "Uint8Array", true, "far"],
  );
  equal(
    "structuredClone of a function",
    error(() => structuredClone({ f() {} })),
    "DataCloneError",
  );
  equal(
    "captureStackTrace",
    (() => {
      const o = {};
      Error.captureStackTrace(o);
      return typeof o.stack;
    })(),
    "string",
  );
}

async function http() {
  const headers = new Headers({ B: "1", a: "x" });
  headers.append("b", "2");
  equal(
    "Headers",
    [...headers],
    [
      ["a", "x"],
      ["b", "1, 2"],
    ],
  );
  equal(
    "Headers, invalid",
    [error(() => headers.set("a b", "")), error(() => headers.set("a", "x\ny"))],
    ["TypeError", "TypeError"],
  );
  const response = Response.json({ a: 1 }, { status: 201 });
  equal(
    "Response",
    [response.ok, response.headers.get("content-type"), await response.clone().json(), await response.text()],
    [true, "application/json", { a: 1 }, '{"a":1}'],
  );
  equal("a body that was read", await response.text().catch((e) => e.name), "TypeError");
  const request = new Request("https://example.com/", { method: "post", body: new URLSearchParams({ a: "b" }) });
  equal(
    "Request",
    [request.method, request.headers.get("Content-Type").slice(0, 33), await request.text()],
    ["POST", "application/x-www-form-urlencoded", "a=b"],
  );
}

async function events() {
  const controller = new AbortController();
  setTimeout(() => controller.abort(), 1);
  await new Promise((resolve) => controller.signal.addEventListener("abort", resolve));
  equal("abort", controller.signal.reason.name, "AbortError");
  equal("fetch, aborted", await fetch("https://example.com/", controller).catch((e) => e.name), "AbortError");
  let ticks = 0;
  await new Promise((resolve) => {
    const interval = setInterval(() => {
      if (++ticks < 3) return;
      clearInterval(interval);
      resolve();
    }, 1);
  });
  equal("setInterval", ticks, 3);
  const order = [];
  queueMicrotask(() => order.push("micro"));
  process.nextTick(() => order.push("tick"));
  await new Promise((resolve) => setTimeout(resolve));
  equal("queueMicrotask", order, ["micro", "tick"]);
  const emitter = new EventEmitter();
  setTimeout(() => emitter.emit("ready", 5));
  equal("once", await once(emitter, "ready"), [5]);
}

async function node() {
  const upper = new Transform({ transform: (chunk, encoding, done) => done(null, String(chunk).toUpperCase()) });
  await promisify(pipeline)(Readable.from(["a", "b"]), upper, async function (source) {
    let text = "";
    for await (const chunk of source) text += chunk;
    equal("stream", text, "AB");
  });
  equal("zlib", gunzipSync(gzipSync("hi")).toString(), "hi");
  equal("path", path.join("a", "../b"), "b");
  equal("inspect", inspect({ a: [1] }), "{ a: [ 1 ] }");
  equal("process.env", [process.env.color, process.env.none ?? "absent"], ["red", "absent"]);
  let text;
  try {
    readFileSync("x");
  } catch (e) {
    text = e.message;
  }
  equal("fs", text, "ENOENT: no such file or directory, open 'x' (a handler has files only in /tmp, and where its key folders says)");
}

const started = Date.now(); // the clock also works at the top level, and instances can still be copied

export default async function () {
  for (const part of [texts, hashes, values, http, events, node]) await part();
  equal("the time of the start", Math.abs(Date.now() - started) < 3600_000, true);
  if (failures.length) throw guesthand.permanent(failures.join("\n"));
  return `${checks} checks`;
}

// Defines the global guesthand in Node. The SDK is the runtime's own source, which the package has in the folder engine. This file
// gives it the host calls that runtime.c gives it in a module.

/** @import { Session } from "./session.cjs" */

const { createHash, createHmac } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { join } = require("node:path");
const { encode } = require("../lib/wire.cjs");

/** The run that is going on, and the attributes that a handler's top level can read. */
const now = { session: /** @type {Session | undefined} */ (undefined), attributes: /** @type {Map<string, string>} */ (new Map()) };

function session() {
  if (!now.session) throw new Error("this call needs a message: pass the handler to run of guesthand/testing, and await its work");
  return now.session;
}

/** @param {Buffer | number} answer The SDK wants bytes as an ArrayBuffer. */
const toSDK = (answer) => (typeof answer === "number" ? answer : Uint8Array.from(answer).buffer);
/** @param {Buffer | number} answer */
const codeOf = (answer) => (typeof answer === "number" ? answer : 0);
/** @param {string} name @param {unknown} target @param {unknown} [body] @param {number} [ms] */
const call = (name, target, body, ms = 0) => session().call(name, encode(target), encode(body), ms);

const real = { ...console };
/** @type {Record<number, "info" | "warn" | "error" | undefined>} */
const printed = { 0: "info", 4: "warn", 8: "error" };

/** @type {Buffer | number} */
let answer = 0;
let response = { status: 0, headers: new Headers(), body: /** @type {Buffer} */ (Buffer.alloc(0)) };

/** @type {Record<string, (...args: any[]) => unknown>} */
const host = {
  text: (bytes) => encode(bytes).toString(),
  isLine: (text) => !/[\r\n\0]/.test(text),
  now: () => performance.now(),
  digest: (hash, value, key) => toSDK((key === undefined ? createHash(hash) : createHmac(hash, key)).update(value).digest()),
  when: (promise, fulfilled, rejected) => promise.then(fulfilled, rejected),
  attribute(name) {
    const value = (now.session ?? now).attributes.get(name.startsWith("header.") ? name.toLowerCase() : name);
    return value === undefined ? undefined : toSDK(Buffer.from(value));
  },
  log(level, text) {
    now.session?.log.push(text);
    const method = printed[level];
    if (method) real[method](text);
  },
  payload: () => toSDK(session().payload),
  remaining: () => session().deadline - Date.now(),
  resultWrite: (value) => session().writeResult(encode(value)),
  errorWrite: (text) => (session().error = text),
  stateRead: () => toSDK(session().state),
  stateWrite: (value) => session().writeState(encode(value)),
  kvGet: (key) => toSDK(call("kv_get", key)),
  kvPut: (key, value, ttl) => codeOf(call("kv_put", key, value, ttl)),
  kvCreate(key, value, ttl) {
    const code = codeOf(call("kv_create", key, value, ttl));
    return code === -1 ? 1 : code;
  },
  kvDelete: (key) => codeOf(call("kv_delete", key)),
  messageSend: (head, payload) => codeOf(call("message_send", head, payload)),
  signalAwait: (name, ms) => toSDK(call("signal_await", name, "", ms)),
  callStart(name, target, body, ms) {
    answer = call(name, target, body, ms);
    return typeof answer === "number" ? answer : 1;
  },
  callWait: () => toSDK(answer),
  httpSend(head, body) {
    const got = session().mock?.answerAtOnce(head, encode(body));
    if (got === undefined) throw new shared.HostError("guesthand.fetch without the option server, or http in expected.json", -2);
    return typeof got === "number" ? got : (response = got).status;
  },
  httpHeader: () => toSDK(Buffer.from([...response.headers].map((line) => line.join(": ")).join("\n"))),
  httpBody: () => toSDK(response.body),
};

/** @type {Record<string, any>} */
const globals = {};

/** @type {Record<string, any>} Node has the event loop, so the parts of loop.js and finish.js have no work. */
const shared = {
  install: (/** @type {object} */ values) => Object.assign(globals, values),
  view: encode,
  renew() {},
  loop: { reset() {}, touched: () => false, tickAtStart: () => false },
  finish: { next() {}, failure() {}, report() {}, excuses: () => false, failedWrites: [] },
};

/** The SDK leaves files whose names begin with guesthand: out of error texts. @param {string} name */
function evaluate(name) {
  const source = readFileSync(join(__dirname, "engine", `${name}.cjs`), "utf8");
  return (0, eval)(`${source}\n//# sourceURL=guesthand:${name}.js`)(host, shared);
}

for (const name of ["errors", "deprecated", "sql"]) evaluate(name);

/** @param {string | TemplateStringsArray} text @param {any[]} rest */
shared.sql = (text, ...rest) => {
  const { database } = session().options;
  if (!database) throw new shared.HostError("sql without the option database", -2);
  const isTag = typeof text !== "string";
  const got = (isTag ? database(text.reduce((all, part, i) => `${all}$${i}${part}`), rest) : database(text, rest[0] ?? [])) ?? 0;
  if (typeof got === "number") return { rows: [], columns: [], count: got };
  if (!Array.isArray(got)) throw new TypeError("the option database must return rows or a number, and no promise");
  return { rows: got, columns: Object.keys(got[0] ?? {}), count: got.length };
};

const runtime = evaluate("guesthand");
runtime.tickAtStart(false); // ends the start

// In a module, an adapter gives each message the fields of a job of BullMQ.
for (const name of ["data", "name", "queueName", "attemptsMade", "opts"]) {
  Object.defineProperty(globals.guesthand[Symbol.for("guesthand.runtime")].Message.prototype, name, {
    get() { throw new Error(`a native run has no job.${name}; build a processor for BullMQ, and run its module`); },
  });
}

Object.defineProperty(globalThis, "guesthand", { value: globals.guesthand, configurable: true, writable: true });
process.emit(/** @type {any} */ ("guesthand:sdk")); // for index.mjs

module.exports = { now, runtime, shared, handlerConsole: globals.console };

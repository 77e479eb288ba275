// Runs the files in a folder payloads, and compares with expected.json as `guesthand test` does.

/** @import * as api from "../testing" */
/** @import { Message } from "./session.cjs" */
/** @typedef {Record<string, any>} Entry A sample's entry, or one of its calls. */

const { existsSync, readdirSync, readFileSync } = require("node:fs");
const { basename, dirname, join } = require("node:path");
const { inspect, isDeepStrictEqual } = require("node:util");
const { outcomes, runNatively } = require("./native.cjs");
const { readDuration, withKeys } = require("./session.cjs");

const expectedFile = "expected.json";
const callKeys = "name method target url sent status headers body body_base64 error";
const plainErrors = { "not granted": -2, "too large": -3, "not available": -4, malformed: -5, "timed out": -6 };
const brokerErrors = { "message too large for the broker": -3, "invalid message": -5, "not supported by this broker": -5 };
/** @type {Record<string, Record<string, number>>} The codes of the errors that a sample can give, by capability. */
const errorsOf = {
  http: plainErrors,
  kv: { ...plainErrors, ...brokerErrors, "not supported by this broker": -2, "not found": -1, "exists already": -1, "over the quota": -3 },
  send: { ...plainErrors, ...brokerErrors },
  signal: plainErrors,
};

/** Long integers keep their digits, since Node 21. @param {string} text */
function parse(text) {
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const keepDigits = (_, value, context) => (/^-?\d{16,}$/.test(context?.source ?? "") ? Reflect.get(JSON, "rawJSON")(context?.source) : value);
  return JSON.parse(text, keepDigits);
}

/** @param {unknown} content */
const textOf = (content) => (typeof content === "string" ? content : (JSON.stringify(content) ?? ""));
/** @param {Uint8Array} bytes */
const abridged = (bytes) => Buffer.from(bytes.subarray(0, 500)).toString() + (bytes.length > 500 ? "…" : "");

/** A string stands for that very text, and any other value for equal JSON. @param {unknown} content @param {Uint8Array} bytes */
function matches(content, bytes) {
  if (content === undefined) return true;
  if (typeof content === "string") return Buffer.from(content).equals(bytes);
  try {
    return isDeepStrictEqual(content, parse(Buffer.from(bytes).toString()));
  } catch { // the bytes are not JSON
    return false;
  }
}

/** @template T @param {string} place @param {() => T} read */
function at(place, read) {
  try {
    return read();
  } catch (cause) {
    throw new Error(`${place}: ${Object(cause).message}`, { cause });
  }
}

/**
 * Gives each call and member the field written, with the source of its body or result. A client may check the sum of those bytes.
 * @param {string} text It must be valid JSON.
 */
function withSources(text) {
  let [depth, isList, start] = [0, false, 0];
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"(\s*:)?|[{}[\],]/g, (token, colon, index) => {
    const source = depth === 4 && start && (token === "," || token === "}") ? text.slice(start, index).trim() : "";
    if (source) start = 0;
    if (colon && depth === 2) isList = /^"(http|kv|send|signal|members)"/i.test(token);
    if (colon && depth === 4 && isList && /^"(body|result)"/i.test(token)) start = index + token.length;
    depth += Number(token === "{" || token === "[") - Number(token === "}" || token === "]");
    return source && !source.startsWith('"') ? `,"written":${JSON.stringify(source)}${token}` : token;
  });
}

/** @param {string} folder @returns {Map<string, Entry>} */
function readExpected(folder) {
  const file = join(folder, expectedFile);
  if (!existsSync(file)) return new Map();
  const bytes = readFileSync(file);
  const text = new TextDecoder(bytes[0] === 0xff ? "utf-16le" : "utf-8").decode(bytes);
  at(file, () => JSON.parse(text));
  return new Map(Object.entries(parse(withSources(text))));
}

/** @param {string} capability @param {unknown} list @returns {Entry[]} */
function readCalls(capability, list) {
  if (!Array.isArray(list)) throw new TypeError("it must be a list; write [] to expect no calls");
  return list.map(({ written, ...given }) => {
    const call = withKeys(given, capability === "send" ? `${callKeys} queue job key delay` : callKeys);
    for (const [one, other] of [["name", "method"], ["target", "url"], ["body", "body_base64"], ["job", "name"]]) {
      if (one in call && other in call) throw new TypeError(`${one} and ${other} mean the same; write one of them`);
    }
    const code = errorsOf[capability][call.error];
    if (call.error && !code) throw new TypeError(`the error "${call.error}" is not one of ${Object.keys(errorsOf[capability]).join(", ")}`);
    if (call.delay && Number.isNaN(readDuration(call.delay))) throw new TypeError(`the delay "${call.delay}" is not a duration such as 90s or 2h`);
    const name = call.name ?? call.method ?? "";
    const isMessage = capability === "send" && name !== "cohort_members";
    if (isMessage && (call.status || "body" in call || "body_base64" in call)) throw new TypeError("a follow-up message gets no status and no body; write its payload as sent");
    const bytes = call.body_base64 ? Buffer.from(call.body_base64, "base64") : Buffer.from(written ?? textOf(call.body));
    return { ...call, name, target: call.target ?? call.url ?? "", code, bytes, isMessage, job: call.job ?? (name === "message_send" ? "" : name) };
  });
}

/** @param {Entry} want @param {Omit<Message, "payload">} message @param {Uint8Array} payload */
function isMessage(want, { queue, job, key, delay, headers }, payload) {
  const own = new Map(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
  return Object.entries(want.headers ?? {}).every(([name, value]) => own.get(name.toLowerCase()) === value) &&
    (want.queue || queue) === queue && (want.job || job) === job && `${queue}/${job}`.includes(want.target) && matches(want.sent, payload) &&
    (want.key ?? key) === key && (!want.delay || readDuration(want.delay) === delay);
}

/** Answers the calls that a sample lists. */
class StandIn {
  /** @type {Map<string, Entry[]>} The calls that have not been made yet, by capability. */
  #left = new Map();
  #unexpected = "";
  /** @type {Entry[] | undefined} */
  #messages;

  /** @param {Entry} entry */
  constructor(entry) {
    for (const capability of Object.keys(errorsOf).filter((name) => name in entry)) {
      const calls = at(capability, () => readCalls(capability, entry[capability]));
      this.#left.set(capability, calls.filter((call) => !call.isMessage));
      if (capability === "send") this.#messages = calls.filter((call) => call.isMessage);
    }
  }

  /** Uses up the matching call with the longest target. @param {Entry[]} left @param {string} name @param {string} target @param {Uint8Array} body @returns {Entry} */
  #take(left, name, target, body) {
    const [best] = left.filter((call) => (call.name || name).toLowerCase() === name.toLowerCase() && target.includes(call.target) && matches(call.sent, body))
      .sort((a, b) => b.target.length - a.target.length);
    if (best) return left.splice(left.indexOf(best), 1)[0];
    this.#unexpected ||= `no request ${name} ${target} ${abridged(body)}`;
    return { code: plainErrors["not available"] };
  }

  /** A host follows redirects itself, so a sample has the response that the handler gets. */
  get hasFinalResponses() {
    return this.#left.has("http");
  }

  /** @param {api.MockRequest} request */
  serve({ method, url, bytes }) {
    const call = this.#take(this.#left.get("http") ?? [], method, url, bytes);
    const headers = new Headers(call.headers);
    if (call.body !== undefined && typeof call.body !== "string" && !headers.has("content-type")) headers.set("content-type", "application/json");
    return call.code ?? { status: call.status || 200, headers, body: call.bytes };
  }

  /** @param {string} name @param {string} target @param {Buffer} body */
  call(name, target, body) {
    const left = this.#left.get(name === "cohort_members" ? "send" : (/^(kv|signal)_/.exec(name)?.[1] ?? ""));
    if (!left || (name === "cohort_members" && left.length === 0)) return undefined;
    const call = this.#take(left, name, target, body);
    return call.code ?? call.bytes;
  }

  /** @param {Message} message */
  refuse(message) {
    const index = this.#messages?.findIndex((want) => want.code && isMessage({ ...want, delay: "" }, message, message.payload)) ?? -1;
    return index < 0 ? undefined : this.#messages?.splice(index, 1)[0].code;
  }

  callsMismatch() {
    const [missing] = [...this.#left].flatMap(([capability, left]) => left.map((call) => `${call.name} ${call.target}`.trim() || `under ${capability}`));
    return this.#unexpected || (missing ? `a request ${missing}` : "");
  }

  /** An entry that fits several messages gives way to one that fits fewer, so the order does not matter. @param {api.NativeRun["sent"]} sent */
  sendsMismatch(sent) {
    const wanted = this.#messages;
    if (!wanted) return "";
    /** @type {Map<Entry, typeof sent[0]>} */
    const taken = new Map();
    /** @param {typeof sent[0]} message @param {Set<Entry>} tried @returns {boolean} */
    const place = (message, tried) => wanted.some((want) => {
      if (want.code || tried.has(want) || !isMessage(want, message, message.payload.bytes)) return false;
      const holder = taken.get(want);
      return (!holder || place(holder, tried.add(want))) && Boolean(taken.set(want, message));
    });
    const extra = sent.find((message) => !place(message, new Set()));
    if (extra) return `no message ${extra.queue}/${extra.job} ${abridged(extra.payload.bytes)}`;
    const missing = wanted.find((want) => !taken.has(want));
    return missing ? `a message ${missing.target || `${missing.queue || "*"}/${missing.job || "*"}`} ${textOf(missing.sent)}`.trimEnd() : "";
  }
}

/** @param {Entry} entry @param {api.NativeRun} run */
function endMismatch({ outcome, result, error }, run) {
  if (!outcome && !error && run.outcome !== "success") return `outcome success, or another one in ${expectedFile}`;
  if (outcome && run.outcome !== outcome) return `outcome ${outcome}`;
  if (!matches(result, run.result.bytes)) return `result \`${textOf(result)}\`, not \`${abridged(run.result.bytes)}\``;
  return run.error.includes(error ?? "") ? "" : `an error with ${JSON.stringify(error)}`;
}

/** @type {typeof api.samples} */
function samples(folder = "payloads") {
  const names = readdirSync(folder, { withFileTypes: true }).filter((file) => !file.isDirectory()).map(({ name }) => name)
    .filter((name) => name !== expectedFile && !name.startsWith(".")).sort();
  if (names.length === 0) throw new Error(`${folder} is empty; put sample messages into this folder`);
  const missing = [...readExpected(folder).keys()].find((name) => !names.includes(name));
  if (missing) throw new Error(`${join(folder, expectedFile)} names ${missing}, which does not exist`);
  return names.map((name) => join(folder, name));
}

/** @type {typeof api.runSample} */
async function runSample(handler, file, options = {}) {
  const given = readExpected(dirname(file)).get(basename(file)) ?? {};
  const { entry, standIn } = at(`${join(dirname(file), expectedFile)}: ${basename(file)}`, () => {
    const entry = withKeys(given, "outcome result error headers subject id queue job members keep http kv send signal");
    const words = Object.values(outcomes);
    if (entry.outcome && !words.includes(entry.outcome)) throw new TypeError(`the outcome "${entry.outcome}" is not one of ${words.join(", ")}`);
    return { entry, standIn: new StandIn(entry) };
  });
  /** @type {Entry} */
  const message = { ...options, headers: { ...options.headers, ...entry.headers } };
  for (const name of ["subject", "id", "queue", "job"]) if (entry[name]) message[name] = entry[name];
  if (entry.members) message.members = entry.members.map((/** @type {Entry} */ { written, ...member }) => (written ? { ...member, result: written } : member));
  if (entry.http) message.server = standIn.serve.bind(standIn);
  const run = await runNatively(handler, readFileSync(file), message, standIn);
  const want = standIn.callsMismatch() || endMismatch(entry, run) || standIn.sendsMismatch(run.sent);
  if (!want) return { ...run, mismatch: "" };
  const refusals = new Set(run.log.split("\n").filter((line) => line.startsWith("guesthand/testing") && !run.error.includes(line)));
  const got = [`got ${run.outcome}${run.error && `, ${run.error}`}`, ...refusals, ...(run.thrown === undefined ? [] : [inspect(run.thrown, { depth: 1 })])];
  return { ...run, mismatch: [`want ${want}`, ...got].join("\n") };
}

module.exports = { samples, runSample };

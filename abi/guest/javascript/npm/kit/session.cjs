// What the host does for one run: it has the message, and answers the calls of kv, send and signals.

/** @import * as api from "../testing" */
/** @import { Mock } from "./mock.cjs" */
/** @typedef {{queue: string, job: string, key: string, delay: number, headers: Record<string, string>, payload: Buffer}} Message */
/**
 * @typedef {object} StandIn The calls that a sample lists.
 * @property {(name: string, target: string, body: Buffer) => Buffer | number | undefined} call
 * @property {boolean} hasFinalResponses
 * @property {(message: Message) => number | undefined} refuse
 */

const { isUtf8 } = require("node:buffer");
const { encode, resultOf } = require("../lib/wire.cjs");
const { shared } = require("./sdk.cjs");

const [absent, notGranted, tooLarge, malformed, timedOut] = [-1, -2, -3, -5, -6];
const none = Buffer.alloc(0);
const states = ["waiting", "succeeded", "dead", "cancelled"];

/** Returns an object with the known keys, whose case does not count. @param {any} object @param {string} known @returns {any} */
function withKeys(object, known) {
  const names = known.split(" ");
  if (Object(object) !== object || Array.isArray(object)) throw new TypeError(`${JSON.stringify(object)} must be an object with ${names.join(", ")}`);
  return Object.fromEntries(Object.entries(object).map(([key, value]) => {
    const name = names.find((name) => name.toLowerCase() === key.toLowerCase());
    if (!name) throw new TypeError(`the test kit cannot use ${JSON.stringify(key)}; here it knows ${names.join(", ")}`);
    return [name, value];
  }));
}

/** @param {api.Member} given @param {number} index */
function readMember(given, index) {
  const member = { number: index, state: "succeeded", ...withKeys(given, "number state id queue job result result_base64 too_large error reason summary") };
  if (!states.includes(member.state)) throw new TypeError(`a member's state ${JSON.stringify(member.state)} is not one of ${states.join(", ")}`);
  if (member.result === undefined) return member;
  if (member.result_base64) throw new TypeError("result and result_base64 mean the same; write one of them");
  return { ...member, result: typeof member.result === "string" ? member.result : JSON.stringify(member.result) };
}

/** Returns the milliseconds of a text such as 1h30m, or NaN. @param {string} text */
function readDuration(text) {
  /** @type {Record<string, number>} */
  const units = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
  let sum = 0;
  const rest = String(text).replace(/([\d.]+)(ms|s|m|h|d)/g, (_, count, unit) => ((sum += count * units[unit]), ""));
  return rest === "" || text === "0" ? sum : NaN;
}

/** @param {api.Settings} settings @returns {Map<string, string>} */
function attributesOf({ config = {}, secrets = {} }) {
  const attributes = new Map();
  for (const [kind, values] of Object.entries({ secret: secrets, config })) {
    if (typeof values !== "object") throw new TypeError(`a native run takes each ${kind} value from an object, and reads no file`);
    for (const [name, value] of Object.entries(values)) attributes.set(`${kind}.${name}`, String(value)).set(`env.${name}`, String(value));
  }
  return attributes;
}

class Session {
  /** @type {Mock | undefined} */
  mock;
  result = none;
  error = "";
  /** @type {string[]} */
  log = [];
  /** @type {api.NativeRun["progress"]} */
  progress = [];
  /** @type {{message: Message, timing: "after" | "now" | "sent"}[]} */
  #outbox = [];

  /** @param {unknown} payload @param {api.NativeOptions} options @param {StandIn} [standIn] */
  constructor(payload, options, standIn) {
    const { id = "test", queue = "test", job = "test", subject = job, attempt = 1, maxAttempts = 0, timeout = 30_000 } = options;
    this.options = options;
    this.standIn = standIn;
    this.payload = encode(payload);
    this.state = encode(options.state);
    this.values = options.values ?? new Map();
    this.members = options.members?.map(readMember);
    this.deadline = Date.now() + timeout;
    const headers = { ...options.headers };
    if (this.members && !Object.keys(headers).some((name) => /^Guesthand-Cohort(-End)?$/i.test(name))) {
      const counts = Object.fromEntries(states.map((state) => [state, this.members?.filter((member) => member.state === state).length]));
      const ended = JSON.stringify({ id: "1".padStart(24, "0"), name: "", state: "done", total: this.members.length, ...counts });
      headers["Guesthand-Cohort-End"] = ended;
      if (this.payload.length === 0) this.payload = Buffer.from(ended);
    }
    this.attributes = attributesOf(options);
    for (const [name, value] of Object.entries(headers)) this.attributes.set(`header.${name.toLowerCase()}`, String(value));
    const own = {
      id, queue, job, subject, attempt, failures: attempt - 1, max_attempts: maxAttempts, enqueued_at: Date.now(), deadline: this.deadline,
      headers: Object.keys(headers).join("\n"), traceparent: this.attributes.get("header.traceparent"), durable: 0, transaction: 0,
    };
    for (const [name, value] of Object.entries(own)) if (value !== undefined) this.attributes.set(name, String(value));
  }

  /** @param {Buffer} bytes */
  writeResult(bytes) {
    if (this.result.length + bytes.length > 1 << 20) return tooLarge;
    this.result = Buffer.concat([this.result, bytes]);
    return 0;
  }

  /** @param {Buffer} bytes */
  writeState(bytes) {
    if (bytes.length > 4096) return tooLarge;
    this.state = Buffer.from(bytes);
    return 0;
  }

  /** Returns the messages that a host would send. @param {boolean} succeeded */
  sent(succeeded) {
    return this.#outbox.filter(({ timing }) => succeeded || timing === "sent").map(({ message }) => ({ ...message, payload: resultOf(message.payload) }));
  }

  /** @param {string} name @param {Buffer} bytes @param {Buffer} body @param {number} ms @returns {Buffer | number} */
  call(name, bytes, body, ms) {
    const target = bytes.toString(isUtf8(bytes) ? "utf8" : "hex");
    const isKeyed = /^(kv_(get|put|create|delete)|signal_await)$/.test(name);
    if (isKeyed && (bytes.length === 0 || bytes.length > 256 || (ms < 0 && name !== "signal_await"))) return malformed;
    if (name === "cohort_members" && this.members) return this.#listMembers(target, this.members);
    const listed = this.standIn?.call(name, target, body);
    if (listed !== undefined) return listed;
    const { values, options: { signals = {}, calls } } = this;
    switch (name) {
      case "kv_get":
        return values.has(target) ? encode(values.get(target)) : absent;
      case "kv_put":
      case "kv_create":
        if (name === "kv_create" && values.has(target)) return absent;
        values.set(target, isUtf8(body) ? body.toString() : Uint8Array.from(body));
        return none;
      case "kv_delete":
        return values.delete(target) ? none : absent;
      case "signal_await":
        return Object.hasOwn(signals, target) ? encode(signals[target]) : timedOut;
      case "message_send":
        return this.#send(target, body) ?? none;
      case "cohort_open":
        return this.#send(target.replace(/\nCohort-(Name|Timeout|Hold):.*/g, ""), body) ?? Buffer.from(String(this.#outbox.length).padStart(24, "0"));
      case "message_flush":
        for (const entry of this.#outbox) if (entry.timing === "now") entry.timing = "sent";
        return none;
      case "run_progress":
        this.progress.push({ fraction: target ? Number(target) : null, text: body.toString() });
        return none;
    }
    if (calls) return encode(calls(name, target, resultOf(body)));
    const remedy = name === "cohort_members" ? "give members, as an option or in expected.json" : "give the option calls";
    throw new shared.HostError(`${name} (${remedy})`, notGranted);
  }

  /** @param {string} target @param {api.Member[]} members */
  #listMembers(target, members) {
    const [id, from, state] = target.split(" ");
    if (!/^\d+$/.test(from) || (state && !states.includes(state))) return malformed;
    const closed = JSON.parse(this.attributes.get("header.guesthand-cohort-end") ?? "{}").id;
    if (id !== closed && id !== this.attributes.get("header.guesthand-cohort")) return notGranted;
    return encode({ items: members.filter((member) => Number(member.number) >= Number(from) && (!state || member.state === state)) });
  }

  /** Returns an error's code, or nothing. @param {string} head @param {Buffer} payload */
  #send(head, payload) {
    const [first, ...lines] = head.split("\n");
    const [queue, job = ""] = first.split(/ (.*)/);
    const { Key: key = "", Delay: delay = "0", "Guesthand-Send": timing = "after", ...headers } = Object.fromEntries(lines.map((line) => line.split(/: ?(.*)/)));
    const message = { queue, job, key, delay: readDuration(delay), headers, payload: Buffer.from(payload) };
    const isReserved = Object.keys(headers).some((name) => /^Guesthand-(?!(Priority|Cohort|Max-Attempts|Max-Delays)$)/i.test(name));
    const isKnownPriority = [undefined, "high", "normal", "low"].includes(headers["Guesthand-Priority"]);
    if (!queue || Number.isNaN(message.delay) || isReserved || !isKnownPriority || (key && headers["Guesthand-Cohort"])) return malformed;
    const code = this.standIn?.refuse(message);
    if (code === undefined) this.#outbox.push({ message, timing });
    return code;
  }
}

module.exports = { Session, attributesOf, readDuration, withKeys };

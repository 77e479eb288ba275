// Converts between the client's values and the JSON of the API. The functions that read throw on a foreign answer.

/** @import * as api from "../client" */
/**
 * @typedef {{job: string, payload_base64: string, id?: string, key?: string, priority?: string, not_before?: string,
 *   headers?: Record<string, string[]>}} Message
 * @typedef {Record<string, any>} Answer
 */

const { ClientError } = require("./errors.cjs");

// A request ends after this many messages, or before it has this many bytes of payloads and headers.
const batchMessages = 1000;
const batchBytes = 4 << 20;

const ticketHeader = "Guesthand-Ticket";
const resultHeader = "Guesthand-Result";

/** Returns a UUID of version 7, like the ids that a host makes. */
function newId() {
  const now = Date.now();
  const high = Math.floor(now / 0x10000).toString(16).padStart(8, "0");
  const low = (now & 0xffff).toString(16).padStart(4, "0");
  return `${high}-${low}-7${crypto.randomUUID().slice(15)}`;
}

/** @param {unknown} value */
function encode(value) {
  if (value === undefined || value === null) return Buffer.alloc(0);
  if (typeof value === "string") return Buffer.from(value);
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  if (value instanceof ArrayBuffer) return Buffer.from(value);
  if (value instanceof Promise || value instanceof Blob || value instanceof Map || value instanceof Set) {
    throw new ClientError("invalid", `a ${value.constructor.name} would be sent as {}; pass its contents`);
  }
  try {
    return Buffer.from(JSON.stringify(value));
  } catch (cause) {
    throw new ClientError("invalid", `encode as JSON: ${cause}`, { cause });
  }
}

/**
 * @param {api.Message} message
 * @param {Record<string, string>} trace
 */
function toWire({ job, payload, id, key, priority, delay = 0, headers, result = true, ...others }, trace) {
  const [unknown] = Object.keys(others); // such as BullMQ's data and jobId
  if (unknown) throw new ClientError("invalid", `a message has no ${unknown}, only job, payload, delay, key, priority, headers, id and result`);
  if (!job) throw new ClientError("invalid", "the message has no job");
  if (priority !== undefined && !["high", "normal", "low"].includes(priority)) {
    throw new ClientError("invalid", `${priority} is not a priority; use high, normal or low`);
  }
  /** @type {Message} */
  const wire = { job, payload_base64: encode(payload).toString("base64"), id, key, priority };
  if (delay !== 0) {
    const due = new Date(typeof delay === "number" ? Date.now() + delay : NaN);
    if (Number.isNaN(due.getTime())) throw new ClientError("invalid", `${delay} is not a delay; use milliseconds`);
    wire.not_before = due.toISOString();
  }
  for (const [name, value] of Object.entries(headers ? { ...trace, ...headers } : trace)) {
    wire.headers ??= {};
    wire.headers[name] = [String(value)];
  }
  if (!result) wire.headers = { ...wire.headers, [resultHeader]: ["none"] };
  wire.key ||= headerOf(wire, "Guesthand-Key");
  wire.id ||= headerOf(wire, "Guesthand-Id") || headerOf(wire, "ce-id");
  return wire;
}

/**
 * @param {Message} wire
 * @param {string} name
 */
function headerOf({ headers }, name) {
  return headers && Object.entries(headers).find(([own]) => own.toLowerCase() === name.toLowerCase())?.[1][0];
}

/**
 * Makes a text that only this send has. That becomes the ticket if the result is to be kept, and the id if there is none.
 * @param {Message} wire
 */
function stamp(wire) {
  const fresh = newId();
  const id = (wire.id ||= fresh);
  if (headerOf(wire, resultHeader) === "none") return { fresh, id, ticket: undefined };
  const others = Object.entries(wire.headers ?? {}).filter(([name]) => name.toLowerCase() !== ticketHeader.toLowerCase());
  wire.headers = { ...Object.fromEntries(others), [ticketHeader]: [fresh] };
  return { fresh, id, ticket: fresh };
}

/**
 * @param {Iterable<api.Message>} messages
 * @param {Record<string, string>} trace
 */
function* batches(messages, trace) {
  /** @type {Message[]} */
  let batch = [];
  let total = 0;
  for (const message of messages) {
    const wire = toWire(message, trace);
    const size = wire.payload_base64.length + (wire.headers ? JSON.stringify(wire.headers).length : 0);
    if (batch.length === batchMessages || (batch.length > 0 && total + size > batchBytes)) {
      yield batch;
      batch = [];
      total = 0;
    }
    batch.push(wire);
    total += size;
  }
  if (batch.length > 0) yield batch;
}

/**
 * @param {Buffer} bytes
 * @returns {api.Result}
 */
function resultOf(bytes) {
  const text = bytes.toString();
  return { bytes, text, json: () => JSON.parse(text) };
}

/**
 * @param {Answer} answer
 * @param {string} name
 */
function required(answer, name) {
  if (answer[name] === undefined) throw new TypeError(`the field ${name} is missing`);
  return answer[name];
}

/** @param {Answer} run */
function readResult(run) {
  return resultOf(run.result_base64 ? Buffer.from(run.result_base64, "base64") : Buffer.from(run.result ?? ""));
}

/**
 * @param {Answer} fate
 * @param {boolean} waitsLater a request that waits will follow, and go on from a merged message to the one that runs
 * @returns {api.Status}
 */
function readStatus(fate, waitsLater) {
  if (fate.redacted) throw new ClientError("forbidden", "the token needs the role send to see results");
  const replayed = fate.state === "dead" && fate.timed_out && fate.dead.length === 0;
  const followed = fate.state === "merged" && fate.merged_into && waitsLater;
  const progress = fate.now?.progress;
  return {
    state: replayed || followed ? "waiting" : required(fate, "state"),
    progress: progress && { fraction: progress.fraction ?? null, text: progress.text ?? "" },
    result: fate.state === "succeeded" ? readResult(fate.runs[0]) : undefined,
    error: fate.runs[0]?.error || fate.dead[0]?.reason || "",
    reason: fate.reason,
  };
}

/**
 * @param {Answer} answer
 * @returns {api.Cohort}
 */
function readCohort(answer) {
  const { id, queue, total, waiting, succeeded, dead, cancelled, closing_id: closingId = "" } = answer;
  const state = required(answer, "state");
  return { id, queue, state, total, waiting, succeeded, dead, cancelled, closingId, ended: "ended" in answer, reason: answer.reason };
}

/**
 * @param {Answer} answer
 * @returns {api.Member}
 */
function readMember(answer) {
  const { number, id = "", state, error = "", too_large: tooLarge = false } = answer;
  return { number, id, state, error, tooLarge, result: readResult(answer), reason: answer.reason };
}

/**
 * @param {Answer} answer
 * @returns {api.Tree}
 */
function readTree(answer) {
  const { ended, total, waiting = 0, running = 0, succeeded = 0, dead = 0, rejected = 0, cancelled = 0, merged = 0, silent = [], missing = [] } = answer;
  const failures = required(answer, "failures").map((/** @type {Answer} */ { queue, job, id, state, error = "" }) => ({ queue, job, id, state, error }));
  const counts = { total, waiting, running, succeeded, dead, rejected, cancelled, merged, unknown: answer.unknown ?? 0 };
  return { state: required(answer, "state"), reason: answer.reason, ended, ...counts, failures, silent, missing };
}

module.exports = {
  ticketHeader, newId, encode, toWire, stamp, batches, resultOf, required, readResult, readStatus, readCohort, readMember, readTree,
};

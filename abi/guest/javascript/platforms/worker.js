// Runs a queue consumer that was written for Cloudflare Workers. Its batch has one message.
import { env, explained } from "./bindings.js";
import { lazy, prepared, runtime, textOf } from "./runtime.js";

/** @type {unknown[]} what the run still waits for */
const waits = [];

/** @param {unknown} promise */
export function waitUntil(promise) {
  waits.push(promise);
}

const ctx = { waitUntil, passThroughOnException() {}, props: {} };

/**
 * A payload without a type is JSON if it can be, else text, else bytes.
 * @param {guesthand.Message} message
 */
function body(message) {
  const type = message.header("Content-Type");
  const text = type === "application/octet-stream" ? undefined : textOf(message);
  if (text === undefined) return message.bytes.buffer;
  if (type?.startsWith("text/plain")) return text;
  try {
    return JSON.parse(text);
  } catch {
    // json skips a byte order mark, and its error is permanent.
    return type?.startsWith("application/json") || text.startsWith("\ufeff") ? message.json() : text;
  }
}

/**
 * Returns the handler for one message.
 * @param {any} worker an object with a method queue, or a class with one
 * @returns {guesthand.Handler}
 */
function invocation(worker) {
  /** @type {guesthand.Message} */
  let message;
  /** @type {"ack" | guesthand.Outcome | undefined} */
  let verdict; // the first one counts

  const ack = () => { verdict ??= "ack"; };
  /** @param {{ delaySeconds?: number }} [options] */
  const retry = (options) => {
    const ms = options?.delaySeconds == null ? 0 : Math.max(1, 1000 * options.delaySeconds); // 0 is the backoff
    verdict ??= guesthand.retryAfter("the consumer called retry", ms);
  };
  const messages = [lazy({ ack, retry, get attempts() { return message.attempt; } }, {
    id: () => message.id,
    timestamp: () => message.enqueuedAt ?? new Date(),
    body: () => body(message),
  })];
  const batch = lazy({ messages, ackAll: ack, retryAll: retry }, { queue: () => message.queue });

  const outcome = () => (verdict === "ack" ? undefined : verdict);
  /** @param {unknown[]} errors */
  async function drain(...errors) {
    while (waits.length) {
      const ends = await Promise.allSettled(waits.splice(0));
      for (const end of ends) if (end.status === "rejected") errors.push(end.reason);
    }
    errors = errors.map(explained);
    // A missing permission or binding overrules an ack, because at Cloudflare the work would have been done.
    const refused = errors.find((e) => e instanceof guesthand.HostError || e instanceof guesthand.Outcome);
    if (refused || (errors.length && !verdict)) throw refused ?? errors[0];
    for (const e of errors) console.error("the consumer has failed after ack or retry:", e);
    return outcome();
  }

  runtime.afterPromise(() => (waits.length ? drain() : verdict && outcome()), drain);
  return (m) => {
    message = m;
    try {
      const returned = (typeof worker === "function" ? new worker(ctx, env) : worker).queue(batch, env, ctx);
      return typeof returned?.then === "function" ? returned : Promise.resolve();
    } catch (e) {
      return Promise.reject(e);
    }
  };
}

/** @param {unknown} worker */
export default (worker) => prepared(() => invocation(worker));

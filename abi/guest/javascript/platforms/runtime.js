// What the adapters need of the runtime beside the SDK.

/**
 * @type {{
 *   Message: { prototype: object },
 *   host: { callStart(name: string, target: string, body: string, ms: number): number },
 *   startUntil(done: () => boolean, otherwise: () => string): void,
 *   shared: { worker?: object, loop: Record<string, Function> },
 *   flush(): boolean,
 *   whenIdle(call: () => void): void,
 *   afterPromise(ifFulfilled: (value: unknown) => unknown, ifRejected?: (error: unknown) => unknown): void,
 * }}
 */
export const runtime = Reflect.get(guesthand, Symbol.for("guesthand.runtime"));

// Tells the host that this run's code was written for another worker, so it must not succeed after a caught refusal.
export const strict = () => runtime.host.callStart("run_strict", "", "", 0);

/** Tells the host a fact about the program, as in ABI.md. Returns false on an older host. @param {object} fact */
export const declare = (fact) => runtime.host.callStart("run_describe", "", JSON.stringify(fact), 0) >= 0;

/** Whether enqueue sends at once. It does not with transaction = true, or on an older host. */
export const sendsAtOnce = () => guesthand.attribute("transaction") === "0";

/** The messages that wait for one flush. @type {{ error?: unknown } | undefined} */
let batch;

/**
 * Sends messages as a queue's own client does: they have left when the promise is fulfilled. Calls that do not wait for each
 * other share one round trip to the broker.
 * @param {Parameters<typeof guesthand.send>[0][]} messages
 */
export async function enqueue(messages) {
  runtime.host.callStart("run_keep_sends", "", "", 0); // for the messages that only leave with the run's end
  const host = guesthand; // under another name, so that inspect does not take the call for a need of the script
  if (!sendsAtOnce()) return messages.forEach((message) => host.send(message));
  for (const message of messages) host.send({ ...message, headers: { ...message.headers, "Guesthand-Send": "now" } });
  const own = (batch ??= {});
  await undefined;
  if (batch === own) {
    batch = undefined;
    try {
      runtime.flush();
    } catch (e) {
      own.error = e;
    }
  }
  if (own.error) throw own.error;
}

/**
 * Gives an object fields that are computed when they are read, so that a run pays only for what it uses. They can be
 * listed, copied and replaced like others.
 * @template {object} T
 * @param {T} object
 * @param {Record<string, () => unknown>} fields
 */
export function lazy(object, fields) {
  for (const [name, compute] of Object.entries(fields)) {
    /** @type {unknown} */
    let value = compute;
    Object.defineProperty(object, name, {
      enumerable: true,
      configurable: true,
      get: () => (value === compute ? (value = compute()) : value),
      set: (other) => { value = other; },
    });
  }
  return object;
}

/**
 * Returns a handler that uses a new one for each message. The first is made at the start, so that a fresh instance
 * finds its objects in the image.
 * @param {() => guesthand.Handler} make
 * @returns {guesthand.Handler}
 */
export function prepared(make) {
  const first = make();
  let used = false;
  return (message) => {
    strict();
    if (used) return make()(message);
    used = true;
    return first(message);
  };
}

/**
 * Returns the payload as text, or undefined if it is not UTF-8.
 * @param {guesthand.Message} message
 */
export function textOf(message) {
  const text = message.text;
  if (!text.includes("\ufffd")) return text;
  const { bytes } = message;
  const again = new TextEncoder().encode(text);
  return again.length === bytes.length && again.every((b, i) => b === bytes[i]) ? text : undefined;
}

/** @param {Uint8Array} bytes */
export const hex = (bytes) => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join("");

/**
 * Returns a function that refuses to be called. The host learns of it, in case the error is caught.
 * @param {string} what
 * @param {string} instead
 * @param {"limit" | "fatal"} kind of the refusal, as in ABI.md
 */
export const unsupported = (what, instead, kind = "limit") => function () {
  const text = `${what} is not supported: ${instead}`;
  runtime.host.callStart("run_refused", kind, text, 0);
  throw guesthand.permanent(text);
};

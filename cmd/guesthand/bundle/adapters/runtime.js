// What the adapters need of the runtime beside the SDK.

/**
 * @type {{
 *   Message: { prototype: object },
 *   whenIdle(call: () => void): void,
 *   afterPromise(ifFulfilled: (value: unknown) => unknown, ifRejected?: (error: unknown) => unknown): void,
 * }}
 */
export const runtime = Reflect.get(guesthand, Symbol.for("guesthand.runtime"));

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
 * Returns a function that refuses to be called.
 * @param {string} what
 * @param {string} instead
 */
export const unsupported = (what, instead) => function () {
  throw guesthand.permanent(`${what} is not supported: ${instead}`);
};

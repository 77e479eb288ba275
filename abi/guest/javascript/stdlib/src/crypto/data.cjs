// How Node's crypto takes and returns data.
const { Buffer } = require("node:buffer");
const { coded, view } = require("../compute.cjs");
const { material } = require("./common.cjs");

/** @typedef {BufferEncoding | "buffer"} Encoding */

/** @param {unknown} data @param {Encoding} [encoding] */
function bytes(data, encoding) {
  return view(typeof data === "string" ? Buffer.from(data, encoding === "buffer" ? undefined : encoding) : data);
}

/** Like bytes, but it also takes a secret key, and it copies. @param {any} key @param {Encoding} [encoding] */
function secret(key, encoding) {
  const held = material.get(key);
  if (!held?.kind) return bytes(held ?? key, encoding).slice();
  throw coded("ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", `Invalid key object type ${key.type}, expected secret`, TypeError);
}

/** @param {ArrayBufferLike} result @param {Encoding} [encoding] */
function shown(result, encoding) {
  return encoding && Buffer.isEncoding(encoding) ? Buffer.from(result).toString(encoding) : Buffer.from(result);
}

/** Returns a function's twin that takes a callback. @param {(...args: any[]) => unknown} work */
function calling(work) {
  return (/** @type {any[]} */ ...args) => {
    const done = args.pop();
    if (typeof done !== "function") throw coded("ERR_INVALID_ARG_TYPE", "The callback must be a function", TypeError);
    try {
      const result = work(...args);
      queueMicrotask(() => done(null, result));
    } catch (e) {
      queueMicrotask(() => done(e));
    }
  };
}

// Hashes and ciphers are streams, which few programs need. So node:stream is loaded at the first use as a stream.
class LazyStream {}
const waiting = {};
Object.setPrototypeOf(LazyStream.prototype, waiting);

function transformClass() {
  const { Transform } = require("node:stream");
  Object.setPrototypeOf(LazyStream.prototype, Transform.prototype);
  return Transform;
}

const streamNames = "on once addListener emit write end read pipe resume setEncoding destroy readable writable";
for (const name of [...streamNames.split(" "), Symbol.asyncIterator]) {
  Object.defineProperty(waiting, name, {
    get() {
      return Reflect.get(transformClass().prototype, name, this);
    },
  });
}
for (const name of ["_readableState", "_writableState"]) {
  Object.defineProperty(LazyStream.prototype, name, {
    get() {
      Reflect.apply(transformClass(), this, []);
      return this[name];
    },
    set(value) {
      Object.defineProperty(this, name, { value, writable: true, configurable: true });
    },
  });
}

/** @typedef {(error?: unknown, result?: unknown) => void} Done */

/** Passes the result or the error to a stream. @param {Done} done @param {() => unknown} work */
function step(done, work) {
  let result;
  try {
    result = work();
  } catch (e) {
    return done(e);
  }
  done(null, result);
}

module.exports = { bytes, secret, shown, calling, LazyStream, step };

// Lets the host compute. abi/COMPUTE.md has its functions.
const { report } = require("./absent.js");
const { host } = require("./runtime.cjs");

const nothing = new Uint8Array(0);

/**
 * @param {string} name @param {(string | number | Uint8Array)[]} args @param {string | Uint8Array} body
 * @returns {ArrayBuffer}
 */
function compute(name, args, body = "") {
  let request = name;
  for (const arg of args) request += " " + (typeof arg === "object" ? host.toHex(arg, 0, arg.length) : arg);
  const id = host.callStart("compute", request, body, 0);
  const answer = host.callWait(1);
  if (id > 0) return answer;
  throw new Error(typeof answer === "number" ? `${name} needs a newer guesthand host` : host.text(answer));
}

/** @param {string} encoding @param {Uint8Array} bytes @returns {string} */
const encode = (encoding, bytes) => host.text(compute("encode", [encoding], bytes));
/** @param {string} encoding @param {string} text */
const decode = (encoding, text) => new Uint8Array(compute("decode", [encoding], text));
/** @param {Parameters<typeof compute>} args */
const computeNumber = (...args) => new DataView(compute(...args)).getUint32(0);

/** @param {string} code @param {string} text @param {new (text: string) => Error} Type */
const coded = (code, text, Type = Error) => Object.assign(new Type(text), { code });

/** @param {string} what @returns {never} */
function lacks(what) {
  throw report(new DOMException(`${what} is not available in handlers (see docs/languages/cryptography.md)`, "NotSupportedError"));
}

/** Returns the same memory as bytes. @param {unknown} data @returns {Uint8Array} */
function view(data, name = "data") {
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  const text = `The "${name}" argument must be bytes, such as a Uint8Array. Received ${typeof data}`;
  throw coded("ERR_INVALID_ARG_TYPE", text, TypeError);
}

/** A single part is not copied. @param {Uint8Array[]} parts */
function join(parts) {
  if (parts.length === 1) return parts[0];
  const all = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  parts.reduce((at, part) => (all.set(part, at), at + part.length), 0);
  return all;
}

module.exports = { compute, computeNumber, encode, decode, coded, lacks, view, join, nothing };

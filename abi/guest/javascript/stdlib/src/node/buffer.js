// The npm package buffer, with the encoding base64url, and with faster ways for the most frequent calls.
const { Buffer: Base, SlowBuffer, INSPECT_MAX_BYTES, kMaxLength } = require("buffer/");
const { compute, encode, decode, view } = require("../compute.cjs");

const isURL = (encoding) => typeof encoding === "string" && encoding.toLowerCase() === "base64url";
const { from, byteLength, isEncoding } = Base;
const { write } = Base.prototype;

// The package also reads the other base64 alphabet.
const known = (encoding) => (isURL(encoding) ? "base64" : encoding);

// The package converts text byte by byte, and changes the prototype of each new Buffer. Both are slow in QuickJS.
// It still gets all unusual arguments.
const { readText, writeText, textSize, toHex, fromHex } = guesthand[Symbol.for("guesthand.runtime")];
const { allocUnsafe } = Base;
const { construct } = Reflect;
const isUTF8 = (encoding) => encoding === undefined || encoding === "utf8" || encoding === "utf-8";
const within = (start, end, length) => start >>> 0 === start && end >>> 0 === end && start <= end && end <= length;

const aliases = { "utf-8": "utf8", binary: "latin1", ucs2: "utf16le", "ucs-2": "utf16le", "utf-16le": "utf16le" };
function nameOf(encoding) {
  const name = String(encoding || "utf8").toLowerCase();
  if (Base.isEncoding(name)) return aliases[name] ?? name;
  throw Object.assign(new TypeError(`Unknown encoding: ${encoding}`), { code: "ERR_UNKNOWN_ENCODING" });
}
const LARGE = 1024; // from this size, the host is faster than the runtime

function fromText(text, name) {
  if (name === "utf8") return Base.from(text);
  const bytes = name === "hex" && text.length < LARGE ? fromHex(text) : compute("decode", [name], text);
  return construct(Uint8Array, [bytes], Base);
}

Base.allocUnsafe = (size) => (within(0, size, kMaxLength - 1) ? construct(Uint8Array, [size], Base) : allocUnsafe(size));
const { alloc } = Base;
Base.alloc = (size, fill, encoding) => (fill === undefined ? Base.allocUnsafe(size) : alloc(size, fill, encoding)); // both are 0
Base.from = (value, encoding, length) => {
  if (typeof value === "string" && isUTF8(encoding)) {
    const buffer = construct(Uint8Array, [textSize(value)], Base);
    writeText(buffer, 0, buffer.length, value);
    return buffer;
  }
  if (typeof value === "string") return fromText(value, typeof encoding === "string" ? nameOf(encoding) : "utf8");
  const whole = value instanceof ArrayBuffer && encoding === undefined && length === undefined;
  if (whole || value instanceof Uint8Array) return construct(Uint8Array, [value], Base);
  return from(value, known(encoding), length);
};
Base.byteLength = (value, encoding) => {
  if (typeof value !== "string") return byteLength(value);
  const name = isUTF8(encoding) || !Base.isEncoding(encoding) ? "utf8" : nameOf(encoding);
  if (name === "utf8") return textSize(value);
  if (!name.startsWith("base64")) return byteLength(value, name);
  return ((value.length - value.endsWith("=") - value.endsWith("==")) * 3) >>> 2;
};
for (const name of ["slice", "subarray"]) {
  const general = Base.prototype[name];
  const value = function (start = 0, end = this.length) {
    if (!within(start, end, this.length)) return general.call(this, start, end);
    return construct(Uint8Array, [this.buffer, this.byteOffset + start, end - start], Base);
  };
  Object.defineProperty(Base.prototype, name, { value, configurable: true, writable: true });
}
Base.isEncoding = (encoding) => isURL(encoding) || isEncoding(encoding);
Base.prototype.toString = function (encoding, start = 0, end = this.length) {
  if (!within(start, end, this.length)) {
    [start, end] = [start, end].map((at) => Math.max(0, Math.min(Math.trunc(at) || 0, this.length)));
    if (end < start) return "";
  }
  const name = isUTF8(encoding) ? "utf8" : encoding === "hex" ? encoding : nameOf(encoding);
  if (name === "hex" && end - start < LARGE) return toHex(this, start, end);
  const text = name === "utf8" ? readText(this, start, end) : undefined;
  return text ?? encode(name, new Uint8Array(this.buffer, this.byteOffset + start, end - start));
};
Base.prototype.toLocaleString = Base.prototype.toString;
Base.prototype.write = function (text, start, length, encoding) {
  if (typeof start === "string" && length === undefined) [start, encoding] = [0, start];
  else if (typeof length === "string") [length, encoding] = [undefined, length];
  start ??= 0;
  const end = Math.min(start + (length ?? this.length), this.length);
  if (typeof text !== "string" || !within(start, end, this.length)) {
    return write.call(this, text, start, length, known(encoding));
  }
  const name = isUTF8(encoding) ? "utf8" : nameOf(encoding);
  if (name === "utf8") return writeText(this, start, end, text);
  const bytes = decode(name, text).subarray(0, name === "utf16le" ? (end - start) & ~1 : end - start);
  this.set(bytes, start);
  return bytes.length;
};
// Node does not document these methods, but parsers use them.
for (const name of ["utf8", "latin1", "ascii", "hex", "base64", "base64url", "ucs2"]) {
  Base.prototype[`${name}Slice`] = function (start, end) {
    return Base.prototype.toString.call(this, name, start, end);
  };
  Base.prototype[`${name}Write`] = function (text, start, length) {
    return Base.prototype.write.call(this, text, start, length, name);
  };
}

// The package does these byte by byte, too.
const { equals, fill } = Base.prototype;
Base.prototype.equals = function (other) {
  if (!(other instanceof Uint8Array)) return equals.call(this, other);
  if (this.length !== other.length) return false;
  for (let at = 0; at < this.length; at += 1 << 16) {
    const end = Math.min(at + (1 << 16), this.length);
    if (toHex(this, at, end) !== toHex(other, at, end)) return false;
  }
  return true;
};
Base.prototype.fill = function (value, ...rest) {
  const [start = 0, end = this.length] = rest;
  if (typeof value !== "number" || !within(start, end, this.length)) return fill.call(this, value, ...rest);
  return Uint8Array.prototype.fill.call(this, value, start, end);
};
const { copy } = Base.prototype;
Base.prototype.copy = function (target, at, start, end) {
  return copy.call(this, target, at, start, end === 0 ? (start ?? 0) : end); // the package would count backwards
};
Base.copyBytesFrom = (array, start = 0, length = array.length) =>
  Base.from(view(array.subarray(start, start + length)));
require("../shortcuts.cjs")(Base.prototype);

const textOf = (data) => readText(view(data), 0, data.byteLength);

for (const name of ["readBigUInt64BE", "readBigUInt64LE", "writeBigUInt64BE", "writeBigUInt64LE"]) {
  Base.prototype[name.replace("UInt", "Uint")] = Base.prototype[name];
}

module.exports = {
  Buffer: Base,
  SlowBuffer,
  INSPECT_MAX_BYTES,
  kMaxLength,
  atob,
  btoa,
  isUtf8: (data) => textOf(data) !== undefined,
  isAscii: (data) => textOf(data)?.length === data.byteLength,
  ...require("../absent.js").functions("buffer", ["transcode"]),
  constants: { MAX_LENGTH: kMaxLength, MAX_STRING_LENGTH: 2 ** 30 - 1 },
  get Blob() {
    return globalThis.Blob;
  },
  get File() {
    return globalThis.File;
  },
};

// The npm package buffer, with the encoding base64url, and with faster ways for the most frequent calls.
const { Buffer: Base, SlowBuffer, INSPECT_MAX_BYTES, kMaxLength } = require("buffer/");

const isURL = (encoding) => typeof encoding === "string" && encoding.toLowerCase() === "base64url";
const { from, byteLength, isEncoding } = Base;
const { toString, write } = Base.prototype;

// The package also reads the other base64 alphabet.
const known = (encoding) => (isURL(encoding) ? "base64" : encoding);

// The package converts text byte by byte, and changes the prototype of each new Buffer. Both are slow in QuickJS.
// It still gets all unusual arguments.
const { readText, writeText, textSize, toHex, fromHex } = guesthand[Symbol.for("guesthand.runtime")];
const { allocUnsafe } = Base;
const { construct } = Reflect;
const isUTF8 = (encoding) => encoding === undefined || encoding === "utf8" || encoding === "utf-8";
const within = (start, end, length) => start >>> 0 === start && end >>> 0 === end && start <= end && end <= length;

Base.allocUnsafe = (size) => (within(0, size, kMaxLength - 1) ? construct(Uint8Array, [size], Base) : allocUnsafe(size));
Base.from = (value, encoding, length) => {
  if (typeof value === "string" && isUTF8(encoding)) {
    const buffer = construct(Uint8Array, [textSize(value)], Base);
    writeText(buffer, 0, buffer.length, value);
    return buffer;
  }
  if (typeof value === "string" && encoding === "hex") return construct(Uint8Array, [fromHex(value)], Base);
  const whole = value instanceof ArrayBuffer && encoding === undefined && length === undefined;
  if (whole || value instanceof Uint8Array) return construct(Uint8Array, [value], Base);
  return from(value, known(encoding), length);
};
Base.byteLength = (value, encoding) =>
  typeof value === "string" && isUTF8(encoding) ? textSize(value) : byteLength(value, known(encoding));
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
  if (within(start, end, this.length)) {
    const text = isUTF8(encoding) ? readText(this, start, end) : encoding === "hex" ? toHex(this, start, end) : undefined;
    if (text !== undefined) return text;
  }
  const text = toString.call(this, known(encoding), start, end);
  return isURL(encoding) ? text.replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "") : text;
};
Base.prototype.toLocaleString = Base.prototype.toString;
Base.prototype.write = function (...args) {
  const start = args[1] ?? 0;
  if (args.length <= 3 && typeof args[0] === "string" && isUTF8(args[2]) && within(start, this.length, this.length)) {
    return writeText(this, start, this.length, args[0]);
  }
  return write.apply(
    this,
    args.map((value, i) => (i > 0 ? known(value) : value)),
  );
};

module.exports = {
  Buffer: Base,
  SlowBuffer,
  INSPECT_MAX_BYTES,
  kMaxLength,
  atob,
  btoa,
  constants: { MAX_LENGTH: kMaxLength, MAX_STRING_LENGTH: 2 ** 30 - 1 },
  get Blob() {
    return globalThis.Blob;
  },
  get File() {
    return globalThis.File;
  },
};

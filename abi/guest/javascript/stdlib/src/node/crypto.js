// Node's crypto. build.mjs adds the constants, and functions that throw for the names that are missing here.
const { Buffer } = require("node:buffer");
const { coded, view } = require("../compute.cjs");
const { same } = require("../crypto/common.cjs");
const { calling } = require("../crypto/data.cjs");
const { hashName, ...hashes } = require("../crypto/hashes.cjs");

function randomBytes(size, done) {
  const random = Buffer.alloc(size);
  for (let i = 0; i < size; i += 65536) crypto.getRandomValues(random.subarray(i, i + 65536));
  if (!done) return random;
  queueMicrotask(() => done(null, random));
}

function randomFillSync(buffer, offset = 0, size = (buffer.length ?? buffer.byteLength) - offset) {
  const width = buffer.BYTES_PER_ELEMENT ?? 1;
  view(buffer, "buf").set(randomBytes(size * width), offset * width);
  return buffer;
}

function randomInt(min, max, done) {
  if (typeof max !== "number") [min, max, done] = [0, min, max];
  const range = max - min;
  if (!(range > 0 && range <= 2 ** 48)) throw new RangeError("the range must be 1 to 2 ** 48");
  const limit = 2 ** 48 - (2 ** 48 % range);
  let n;
  do n = randomBytes(6).readUIntBE(0, 6);
  while (n >= limit);
  const value = min + (n % range);
  if (!done) return value;
  queueMicrotask(() => done(null, value));
}

function timingSafeEqual(a, b) {
  const [x, y] = [view(a, "buf1"), view(b, "buf2")];
  if (x.length === y.length) return same(x, y);
  throw coded("ERR_CRYPTO_TIMING_SAFE_EQUAL_LENGTH", "Input buffers must have the same byte length", RangeError);
}

module.exports = {
  ...hashes,
  ...require("../crypto/ciphers.cjs"),
  ...require("../crypto/keys.cjs"),
  randomBytes,
  pseudoRandomBytes: randomBytes,
  randomFillSync,
  randomFill: calling(randomFillSync),
  randomInt,
  timingSafeEqual,
  getFips: () => 0,
  getRandomValues: (view) => crypto.getRandomValues(view),
  randomUUID: () => crypto.randomUUID(),
  webcrypto: crypto,
  subtle: crypto.subtle,
};

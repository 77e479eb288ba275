// What Web Crypto and Node's crypto share.
const { host, shared } = require("../runtime.cjs");
const { compute, coded, join, lacks, nothing } = require("../compute.cjs");

/**
 * A key as the host describes it, with PKCS #8 and SPKI in hex.
 * @typedef {{private?: string, public: string, kind: string, curve?: string, bits: number, exponent: number}} Pair
 */

/** The bytes or the Pair of each CryptoKey and KeyObject. @type {WeakMap<object, any>} */
const material = (shared.keyMaterial ??= new WeakMap());

/** Records and journals repeat these bytes. The host's functions draw none. @param {number} size */
function random(size) {
  const bytes = new Uint8Array(size);
  host.random(bytes);
  return bytes;
}

/** Its time does not depend on where the two differ. @param {Uint8Array} a @param {Uint8Array} b */
const same = (a, b) => a.length === b.length && a.reduce((difference, byte, i) => difference | (byte ^ b[i]), 0) === 0;

/** @param {string} hash @param {Uint8Array} data */
const digest = (hash, data) => new Uint8Array(compute("digest", [hash, ""], data));
/** @param {string} hash */
const digestSize = (hash) => digest(hash, nothing).length;

/** @param {string} format @param {string | Uint8Array} data @returns {Pair} */
const importPair = (format, data, curve = "") => JSON.parse(host.text(compute("key_import", [format, curve], data)));
/** @param {Pair} pair @returns {Pair} */
const publicPart = (pair) => ({ ...pair, private: undefined });

/** Returns a JWK or an ArrayBuffer. @param {Pair} pair @param {string} format @returns {any} */
function exportPair(pair, format) {
  const der = pair.private ?? pair.public;
  if (format === (pair.private ? "pkcs8" : "spki")) return host.fromHex(der);
  const answer = compute("key_export", [der, format]);
  return format === "jwk" ? JSON.parse(host.text(answer)) : answer;
}

/** @param {string} curve */
function generatePair(curve) {
  const secret = random({ "P-256": 32, "P-384": 48, "P-521": 66, Ed25519: 32 }[curve] ?? lacks(`the curve ${curve}`));
  if (curve === "P-521") secret[0] &= 1;
  return importPair("secret", secret, curve); // it refuses one number of P-256 in 2^32, which is too large
}

/** Adds the padding of PKCS #7. @param {Uint8Array} data */
function pad(data) {
  const size = 16 - (data.length % 16);
  return join([data, new Uint8Array(size).fill(size)]);
}

/** @param {Uint8Array} data */
function unpad(data) {
  const size = data.at(-1) ?? 0;
  if (size && size <= 16 && same(data.subarray(-size), new Uint8Array(size).fill(size))) return data.slice(0, -size);
  throw coded("ERR_OSSL_BAD_DECRYPT", "bad decrypt");
}

module.exports = {
  material, random, same, digest, digestSize, importPair, exportPair, publicPart, generatePair, pad, unpad,
};

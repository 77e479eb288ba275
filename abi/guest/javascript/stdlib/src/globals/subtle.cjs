// The methods of crypto.subtle. The runtime's own have only hashes and HMAC, for scripts without this library.
const { compute, encode, decode, lacks, view, nothing } = require("../compute.cjs");
const common = require("../crypto/common.cjs");

const { material, random, digest, importPair } = common;
const Key = Reflect.get(globalThis, "CryptoKey");

/** @typedef {Record<string, any>} Algorithm */
/** @typedef {{type: string, algorithm: Algorithm, extractable: boolean, usages: string[]}} CryptoKey */

const signing = ["sign", "verify"];
const hiding = ["encrypt", "decrypt", "wrapKey", "unwrapKey"];
const deriving = ["deriveBits", "deriveKey"];
const publicUsages = ["verify", "encrypt", "wrapKey"];

/** The kind of key and the usages of each algorithm. @type {Record<string, [string, string[]]>} */
const algorithms = {
  HMAC: ["secret", signing], PBKDF2: ["secret", deriving], HKDF: ["secret", deriving],
  "AES-GCM": ["secret", hiding], "AES-CBC": ["secret", hiding], "AES-CTR": ["secret", hiding],
  "RSASSA-PKCS1-v1_5": ["rsa", signing], "RSA-PSS": ["rsa", signing], "RSA-OAEP": ["rsa", hiding],
  ECDSA: ["ec", signing], ECDH: ["ec", deriving], Ed25519: ["ed25519", signing],
};
const names = new Map(Object.keys(algorithms).map((name) => [name.toUpperCase(), name]));
const hashes = new Map([1, 256, 384, 512].map((n) => [`SHA-${n}`, `sha${n}`]));

/** @param {string} name @param {string} text @returns {never} */
function fail(name, text) {
  throw new DOMException(text, name);
}

/** Gives the host's errors the name that the standard has. @template T @param {string} name @param {() => T} work */
function failingAs(name, work) {
  try {
    return work();
  } catch (e) {
    if (e instanceof Error && e.name === "Error") fail(name, e.message);
    throw e;
  }
}

const nameOf = (/** @type {any} */ given) => String(given?.name ?? given).toUpperCase();
const hashOf = (/** @type {unknown} */ given) => hashes.get(nameOf(given)) ?? lacks(`the hash ${nameOf(given)}`);
const optional = (/** @type {unknown} */ data) => (data === undefined ? nothing : view(data));

/** @param {unknown} given @returns {Algorithm} */
function normal(given) {
  return { ...(typeof given === "object" && given), name: names.get(nameOf(given)) ?? lacks(nameOf(given)) };
}

/** @param {Algorithm} a @param {any} held @param {boolean} extractable @param {string[]} usages @returns {CryptoKey} */
function makeKey(a, held, extractable, usages) {
  const [kind, allowed] = algorithms[a.name];
  const wrong = [...usages].find((usage) => !allowed.includes(usage));
  if (wrong) fail("SyntaxError", `a key for ${a.name} cannot ${wrong}`);
  if (kind !== (held.kind ?? "secret")) fail("DataError", `this is not a key for ${a.name}`);
  /** @type {Algorithm} */
  const shown = { name: a.name };
  if (kind === "rsa") {
    const digits = held.exponent.toString(16);
    shown.modulusLength = held.bits;
    shown.publicExponent = decode("hex", digits.length % 2 ? `0${digits}` : digits);
  } else if (kind === "ec") {
    if (a.namedCurve !== held.curve) fail("DataError", `the key's curve is ${held.curve}, not ${a.namedCurve}`);
    shown.namedCurve = held.curve;
  }
  if ((kind === "rsa" || a.name === "HMAC") && hashOf(a.hash)) shown.hash = { name: nameOf(a.hash) };
  if (kind === "secret" && allowed !== deriving) shown.length = held.length * 8;
  if (a.name.startsWith("AES") && ![16, 24, 32].includes(held.length)) fail("DataError", "Invalid key length");
  // A secret that is not set would let anybody sign.
  if (a.name === "HMAC" && !held.length) fail("DataError", "Zero-length key is not supported");
  const key = new Key(shown, extractable, usages);
  if (kind !== "secret") key.type = held.private ? "private" : "public";
  material.set(key, held);
  return key;
}

/** @param {CryptoKey} key */
function heldBy(key) {
  if (!material.has(key)) throw new TypeError("the key is not a CryptoKey");
  return material.get(key);
}

/**
 * @template T
 * @param {unknown} given @param {CryptoKey} key @param {string} usage @param {(a: Algorithm, held: any) => T} work
 */
function use(given, key, usage, work) {
  const a = normal(given);
  const held = heldBy(key);
  if (a.name !== key.algorithm.name || !key.usages.includes(usage)) {
    fail("InvalidAccessError", `the key does not allow ${usage} with ${a.name}`);
  }
  a.hash = key.algorithm.hash ?? a.hash;
  return failingAs("OperationError", () => work(a, held));
}

/** @param {string} format @param {any} data @param {unknown} given @param {[boolean, string[]]} rights */
function importKey(format, data, given, ...rights) {
  const a = normal(given);
  const held = failingAs("DataError", () => {
    if (format === "jwk" && data.kty !== "oct") return importPair("jwk", JSON.stringify(data));
    if (format === "jwk") return decode("base64", data.k ?? fail("DataError", "the JWK has no k"));
    if (format === "pkcs8" || format === "spki") return importPair("der", view(data));
    if (format !== "raw") return lacks(`the key format ${format}`);
    if (algorithms[a.name][0] === "secret") return view(data).slice();
    return importPair("raw", view(data), a.namedCurve ?? a.name);
  });
  const key = makeKey(a, held, ...rights);
  if (format === "jwk") checkLimits(data, key);
  return key;
}

/** @param {{ext?: boolean, key_ops?: string[], alg?: string}} jwk @param {CryptoKey} key */
function checkLimits({ ext, key_ops: allowed, alg }, { extractable, usages, algorithm }) {
  if (ext === false && extractable) fail("DataError", "the JWK's ext does not allow an extractable key");
  const wrong = allowed && usages.find((usage) => !allowed.includes(usage));
  if (wrong) fail("DataError", `the JWK's key_ops does not allow ${wrong}`);
  if (alg && algorithm.name === "HMAC" && alg !== jwkName(algorithm)) {
    fail("DataError", `the JWK's alg is ${alg}, not ${jwkName(algorithm)}`);
  }
}

/** @param {Algorithm} a */
function jwkName({ name, hash, length }) {
  const bits = hash?.name.slice(4);
  if (name.startsWith("AES")) return `A${length}${name.slice(4)}`;
  if (name === "RSA-OAEP") return bits === "1" ? name : `${name}-${bits}`;
  return bits && (name === "HMAC" ? "HS" : name === "RSA-PSS" ? "PS" : "RS") + bits;
}

/** @param {string} format @param {CryptoKey} key */
function exportKey(format, key) {
  const held = heldBy(key);
  if (!key.extractable) fail("InvalidAccessError", "the key is not extractable");
  if (format === "jwk") {
    const jwk = held.kind ? common.exportPair(held, format) : { kty: "oct", k: encode("base64url", held) };
    const alg = jwkName(key.algorithm);
    return { ...jwk, ...(alg && { alg }), ext: true, key_ops: key.usages };
  }
  if (held.kind) return failingAs("InvalidAccessError", () => common.exportPair(held, format));
  return format === "raw" ? held.slice().buffer : lacks(`the format ${format} for a secret key`);
}

/** @param {Algorithm} a @returns {number} */
const keyBits = (a) => a.length ?? (a.name !== "HMAC" ? null : /384|512/.test(hashOf(a.hash)) ? 1024 : 512);

/** @param {unknown} given @param {boolean} extractable @param {string[]} usages */
function generateKey(given, extractable, usages) {
  const a = normal(given);
  const [kind] = algorithms[a.name];
  if (kind === "rsa" || a.name.includes("KDF")) lacks(`generating a key for ${a.name}`);
  if (kind === "secret") return makeKey(a, random(Math.ceil(keyBits(a) / 8)), extractable, usages);
  const pair = common.generatePair(kind === "ec" ? a.namedCurve : a.name);
  return {
    publicKey: makeKey(a, common.publicPart(pair), true, usages.filter((usage) => publicUsages.includes(usage))),
    privateKey: makeKey(a, pair, extractable, usages.filter((usage) => !publicUsages.includes(usage))),
  };
}

/** Returns the hash, the form and the body for the host. @param {Algorithm} a @param {unknown} data */
function signed(a, data) {
  if (a.name === "Ed25519") return { how: ["sha512", ""], body: view(data) };
  const hash = hashOf(a.hash);
  if (a.name === "RSA-PSS" && !a.saltLength) lacks("RSA-PSS without a saltLength");
  return { how: [hash, a.name === "RSA-PSS" ? "pss" : "ieee-p1363"], body: digest(hash, view(data)) };
}

/** @param {Algorithm} a @param {any} held @param {unknown} data */
function sign(a, held, data) {
  if (a.name === "HMAC") return compute("hmac", [hashOf(a.hash), held], view(data));
  const { how, body } = signed(a, data);
  return compute("sign", [held.private ?? held.public, ...how, a.name === "RSA-PSS" ? random(a.saltLength) : ""], body);
}

/** @param {Algorithm} a @param {any} held @param {Uint8Array} signature @param {unknown} data */
function verify(a, held, signature, data) {
  if (a.name === "HMAC") return common.same(view(sign(a, held, data)), signature);
  const { how, body } = signed(a, data);
  return view(compute("verify", [held.public, ...how, a.saltLength ?? 0, signature], body))[0] === 1;
}

/** @param {Algorithm} a */
function tagSize({ tagLength = 128 }) {
  if (![32, 64, 96, 104, 112, 120, 128].includes(tagLength)) throw new Error(`${tagLength} is not a valid tagLength`);
  return tagLength / 8;
}

/** @param {Algorithm} a @param {any} held @param {Uint8Array} data */
function encrypt(a, held, data) {
  if (a.name === "AES-CTR") return compute("aes_ctr", [held, view(a.counter, "counter"), a.length, 0], data);
  if (a.name === "AES-CBC") return compute("aes", [held, blockIV(a), "encrypt"], common.pad(data));
  if (a.name === "RSA-OAEP") {
    return compute("oaep_encrypt", [held.public, hashOf(a.hash), optional(a.label), random(64)], data);
  }
  const sealed = compute("gcm_seal", [held, view(a.iv, "iv"), optional(a.additionalData)], data);
  return tagSize(a) === 16 ? sealed : sealed.slice(0, data.length + tagSize(a));
}

/** @param {Algorithm} a @param {any} held @param {Uint8Array} data */
function decrypt(a, held, data) {
  if (a.name === "AES-CTR") return encrypt(a, held, data);
  if (a.name === "AES-CBC") return common.unpad(view(compute("aes", [held, blockIV(a), "decrypt"], data))).buffer;
  if (a.name === "RSA-OAEP") {
    return compute("oaep_decrypt", [held.private ?? held.public, hashOf(a.hash), optional(a.label)], data);
  }
  return compute("gcm_open", [held, view(a.iv, "iv"), optional(a.additionalData), tagSize(a)], data);
}

/** An empty one would mean ECB to the host. @param {Algorithm} a */
function blockIV({ iv }) {
  if (view(iv, "iv").length !== 16) throw new Error("algorithm.iv must contain exactly 16 bytes");
  return view(iv);
}

/** @param {Algorithm} a @param {any} held @param {number | null} bits */
function derive(a, held, bits = null) {
  if (bits === null ? a.name !== "ECDH" : bits % 8) throw new Error("the length must be a multiple of 8");
  const size = Number(bits) / 8;
  if (a.name === "PBKDF2") return compute("pbkdf2", [hashOf(a.hash), held, view(a.salt, "salt"), a.iterations, size]);
  if (a.name === "HKDF") return compute("hkdf", [hashOf(a.hash), held, view(a.salt), view(a.info), size]);
  const secret = compute("ecdh", [held.private ?? held.public, heldBy(a.public).public]);
  if (size > secret.byteLength) throw new Error(`this curve gives only ${secret.byteLength * 8} bits`);
  return bits === null ? secret : secret.slice(0, size);
}

/** @type {Record<string, (...args: any[]) => Promise<unknown>>} */
const subtle = {
  digest: async (hash, data) => digest(hashOf(hash), view(data)).buffer,
  importKey: async (format, data, given, extractable, usages) => importKey(format, data, given, extractable, usages),
  exportKey: async (format, key) => exportKey(format, key),
  generateKey: async (given, extractable, usages) => generateKey(given, extractable, usages),
  sign: async (given, key, data) => use(given, key, "sign", (a, held) => sign(a, held, data)),
  verify: async (given, key, made, data) => use(given, key, "verify", (a, held) => verify(a, held, view(made), data)),
  encrypt: async (given, key, data) => use(given, key, "encrypt", (a, held) => encrypt(a, held, view(data))),
  decrypt: async (given, key, data) => use(given, key, "decrypt", (a, held) => decrypt(a, held, view(data))),
  deriveBits: async (given, key, bits) => use(given, key, "deriveBits", (a, held) => derive(a, held, bits)),
  async deriveKey(given, key, wanted, extractable, usages) {
    const raw = use(given, key, "deriveKey", (a, held) => derive(a, held, keyBits(normal(wanted))));
    return importKey("raw", raw, wanted, extractable, usages);
  },
  async wrapKey(format, key, wrapper, given) {
    const plain = exportKey(format, key);
    const bytes = format === "jwk" ? new TextEncoder().encode(JSON.stringify(plain)) : view(plain);
    return use(given, wrapper, "wrapKey", (a, held) => encrypt(a, held, bytes));
  },
  async unwrapKey(format, data, wrapper, given, wanted, extractable, usages) {
    const plain = view(use(given, wrapper, "unwrapKey", (a, held) => decrypt(a, held, view(data))));
    return importKey(format, format === "jwk" ? JSON.parse(encode("utf8", plain)) : plain, wanted, extractable, usages);
  },
};
module.exports = subtle;

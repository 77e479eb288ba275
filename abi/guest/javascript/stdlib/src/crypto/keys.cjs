// Keys of Node's crypto, and what is done with pairs of them.
const { Buffer } = require("node:buffer");
const { compute, coded, encode, lacks, view } = require("../compute.cjs");
const common = require("./common.cjs");
const { bytes, secret, shown, calling, LazyStream, step } = require("./data.cjs");
const { Hash, hashName } = require("./hashes.cjs");

const { material, random, importPair, exportPair, publicPart } = common;

/** @typedef {import("./common.cjs").Pair} Pair */
/** @typedef {import("./data.cjs").Encoding} Encoding */

/** @type {Record<string, string>} */
const curves = { "P-256": "prime256v1", "P-384": "secp384r1", "P-521": "secp521r1" };
const [PKCS1, OAEP, PSS] = [1, 4, 6]; // OpenSSL's numbers for paddings
const SALT_LIKE_DIGEST = -1;

/** @param {string} given */
const curveName = (given) =>
  Object.keys(curves).find((name) => given === name || given === curves[name]) ?? lacks(`the curve ${given}`);

class KeyObject {
  /** @param {any} held bytes or a Pair */
  constructor(held) {
    material.set(this, held);
    this.type = !held.kind ? "secret" : held.private ? "private" : "public";
    if (!held.kind) {
      this.symmetricKeySize = held.length;
      return;
    }
    this.asymmetricKeyType = held.kind;
    this.asymmetricKeyDetails = {
      ...(held.bits && { modulusLength: held.bits, publicExponent: BigInt(held.exponent) }),
      ...(held.curve && { namedCurve: curves[held.curve] }),
    };
  }
  /** @param {object} key */
  static from(key) {
    if (!material.has(key)) throw coded("ERR_INVALID_ARG_TYPE", "The key must be a CryptoKey", TypeError);
    return new KeyObject(material.get(key));
  }
  get [Symbol.toStringTag]() {
    return "KeyObject";
  }
  /** @param {KeyObject} other */
  equals(other) {
    const [a, b] = [this, other].map((key) => material.get(key))
      .map((held) => bytes(held.private ?? held.public ?? held));
    return this.type === other.type && common.same(a, b);
  }
  /** @param {{format?: string, type?: string, cipher?: string, passphrase?: unknown}} options */
  export({ format, type = this.type === "private" ? "pkcs8" : "spki", cipher, passphrase } = {}) {
    const held = material.get(this);
    if (!held.kind) return format === "jwk" ? { kty: "oct", k: encode("base64url", held) } : Buffer.from(held);
    if (cipher || passphrase) lacks("a key with a passphrase");
    if (format === "jwk") return exportPair(held, format);
    const der = Buffer.from(exportPair(held, type));
    if (format === "der") return der;
    const label = `${{ pkcs1: "RSA ", sec1: "EC " }[type] ?? ""}${this.type.toUpperCase()} KEY`;
    return `-----BEGIN ${label}-----\n${der.toString("base64").replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;
  }
}

/** Programs pass the same PEM text for each signature. @type {{text: string, pair: Pair} | undefined} */
let latest;

/** Takes a file's content, a key, or an object that has one of them as its key. @param {any} input @returns {Pair} */
function pairOf(input, needsPrivate = false) {
  const { key = input, format = "pem", encoding } = input ?? {};
  let pair = material.get(key);
  if (!pair && format === "pem" && typeof key === "string" && !encoding) {
    if (latest?.text !== key) latest = { text: key, pair: importPair(format, key) };
    pair = latest.pair;
  }
  pair ??= importPair(format, format === "jwk" ? JSON.stringify(key) : bytes(key, encoding));
  if (needsPrivate ? pair.private : pair.public) return pair;
  const text = `the key is not a ${needsPrivate ? "private" : "public or private"} key`;
  throw coded("ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", text, TypeError);
}

/** @param {Pair} pair @param {any} options */
function formOf(pair, { padding = PKCS1, dsaEncoding = "der", saltLength }) {
  if (dsaEncoding !== "der" && dsaEncoding !== "ieee-p1363") lacks(`the dsaEncoding ${dsaEncoding}`);
  if (pair.kind !== "rsa") return dsaEncoding;
  if (padding === PSS) return saltLength === 0 ? lacks("RSA-PSS without a salt") : "pss";
  return padding === PKCS1 ? "pkcs1" : lacks(`a signature with the padding ${padding}`);
}

/** @param {Pair} pair @param {any} options @param {string} hash @param {Uint8Array} body */
function signBody(pair, options, hash, body) {
  const form = formOf(pair, options);
  const { saltLength } = options;
  const most = Math.ceil((pair.bits - 1) / 8) - body.length - 2;
  const size = saltLength > 0 ? saltLength : saltLength === SALT_LIKE_DIGEST ? body.length : most;
  return compute("sign", [pair.private ?? "", hash, form, form === "pss" ? random(size) : ""], body);
}

/** @param {Pair} pair @param {any} options @param {string} hash @param {Uint8Array} body @param {Uint8Array} made */
function verifyBody(pair, options, hash, body, made) {
  const size = options.saltLength === SALT_LIKE_DIGEST ? body.length : Math.max(0, options.saltLength ?? 0);
  return view(compute("verify", [pair.public, hash, formOf(pair, options), size, made], body))[0] === 1;
}

/** @param {Pair} pair @param {string | null} algorithm @param {unknown} data @returns {[string, Uint8Array]} */
function hashed(pair, algorithm, data) {
  if (pair.kind === "ed25519") return algorithm ? lacks(`Ed25519 with ${algorithm}`) : ["sha512", bytes(data)];
  const hash = hashName(algorithm ?? "sha256");
  return [hash, common.digest(hash, bytes(data))];
}

/**
 * @param {string | null} algorithm @param {unknown} data @param {unknown} key
 * @param {Function} [done] @returns {unknown}
 */
function sign(algorithm, data, key, done) {
  if (done) return calling(sign)(algorithm, data, key, done);
  const pair = pairOf(key, true);
  return shown(signBody(pair, key, ...hashed(pair, algorithm, data)));
}

/**
 * @param {string | null} algorithm @param {unknown} data @param {unknown} key @param {unknown} signature
 * @param {Function} [done] @returns {boolean | void}
 */
function verify(algorithm, data, key, signature, done) {
  if (done) return calling(verify)(algorithm, data, key, signature, done);
  const pair = pairOf(key);
  return verifyBody(pair, key, ...hashed(pair, algorithm, data), view(signature, "signature"));
}

class Signer extends LazyStream {
  #name;
  #hash;
  /** @param {string} algorithm */
  constructor(algorithm) {
    super();
    this.#name = hashName(algorithm);
    this.#hash = new Hash(this.#name);
  }
  /** @param {unknown} data @param {Encoding} [encoding] */
  update(data, encoding) {
    this.#hash.update(data, encoding);
    return this;
  }
  /** @param {Uint8Array} chunk @param {unknown} _ @param {import("./data.cjs").Done} done */
  _write(chunk, _, done) {
    step(done, () => void this.update(chunk));
  }
  /** @param {Pair} pair */
  #digest(pair) {
    return pair.kind === "ed25519" ? lacks(`Ed25519 with ${this.#name}`) : view(this.#hash.copy().digest());
  }
  /** @param {unknown} key @param {Encoding} [encoding] */
  sign(key, encoding) {
    const pair = pairOf(key, true);
    return shown(signBody(pair, key, this.#name, this.#digest(pair)), encoding);
  }
  /** @param {unknown} key @param {unknown} signature @param {Encoding} [encoding] */
  verify(key, signature, encoding) {
    const pair = pairOf(key);
    return verifyBody(pair, key, this.#name, this.#digest(pair), bytes(signature, encoding));
  }
}

/** @param {any} options */
function oaep({ padding = OAEP, oaepHash = "sha1", oaepLabel = "", encoding }) {
  if (padding !== OAEP) lacks("RSA encryption with another padding than OAEP");
  return [hashName(oaepHash), bytes(oaepLabel, encoding)];
}

/** @param {any} key @param {unknown} data */
const publicEncrypt = (key, data) =>
  shown(compute("oaep_encrypt", [pairOf(key).public, ...oaep(key), random(64)], bytes(data, key.encoding)));
/** @param {any} key @param {unknown} data */
const privateDecrypt = (key, data) =>
  shown(compute("oaep_decrypt", [pairOf(key, true).private ?? "", ...oaep(key)], bytes(data, key.encoding)));

/** @param {string} kind @param {Record<string, any>} options */
function generateKeyPairSync(kind, { namedCurve, publicKeyEncoding, privateKeyEncoding } = {}) {
  if (kind !== "ec" && kind !== "ed25519") lacks(`generating a key of the type ${kind}`);
  const pair = common.generatePair(kind === "ec" ? curveName(namedCurve) : "Ed25519");
  const [publicKey, privateKey] = [new KeyObject(publicPart(pair)), new KeyObject(pair)];
  return {
    publicKey: publicKeyEncoding ? publicKey.export(publicKeyEncoding) : publicKey,
    privateKey: privateKeyEncoding ? privateKey.export(privateKeyEncoding) : privateKey,
  };
}

/** @param {[string, any?]} args */
const promisePair = async (...args) => generateKeyPairSync(...args);
/** @param {string} kind @param {any} options @param {any} done */
function generateKeyPair(kind, options, done = options) {
  promisePair(kind, options).then((made) => done(null, made.publicKey, made.privateKey), done);
}
Reflect.set(generateKeyPair, Symbol.for("nodejs.util.promisify.custom"), promisePair);

class ECDH {
  #curve;
  /** @type {Pair | undefined} */
  #pair;
  /** @param {string} curve */
  constructor(curve) {
    this.#curve = curveName(curve);
  }
  #own() {
    if (!this.#pair) throw new Error("the ECDH has no key: call generateKeys or setPrivateKey");
    return this.#pair;
  }
  /** @param {Encoding} [encoding] @param {string} [format] */
  generateKeys(encoding, format) {
    this.#pair = common.generatePair(this.#curve);
    return this.getPublicKey(encoding, format);
  }
  /** @param {unknown} key @param {Encoding} [encoding] */
  setPrivateKey(key, encoding) {
    this.#pair = importPair("secret", bytes(key, encoding), this.#curve);
    return this;
  }
  /** @param {Encoding} [encoding] */
  getPrivateKey(encoding) {
    return shown(bytes(exportPair(this.#own(), "jwk").d, "base64").buffer, encoding);
  }
  /** @param {Encoding} [encoding] */
  getPublicKey(encoding, format = "uncompressed") {
    if (format !== "uncompressed") lacks(`a ${format} point`);
    return shown(exportPair(publicPart(this.#own()), "raw"), encoding);
  }
  /** @param {unknown} point @param {Encoding} [from] @param {Encoding} [to] */
  computeSecret(point, from, to) {
    const other = importPair("raw", bytes(point, from), this.#curve);
    return shown(compute("ecdh", [this.#own().private ?? "", other.public]), to);
  }
}

const createSign = (/** @type {string} */ algorithm) => new Signer(algorithm);

module.exports = {
  KeyObject, ECDH, sign, verify, createSign, publicEncrypt, privateDecrypt, generateKeyPair, generateKeyPairSync,
  createVerify: createSign,
  createSecretKey: (/** @type {Parameters<typeof secret>} */ ...args) => new KeyObject(secret(...args)),
  createPrivateKey: (/** @type {unknown} */ input) => new KeyObject(pairOf(input, true)),
  createPublicKey: (/** @type {unknown} */ input) => new KeyObject(publicPart(pairOf(input))),
  createECDH: (/** @type {string} */ curve) => new ECDH(curve),
  diffieHellman: (/** @type {Record<string, KeyObject>} */ { privateKey, publicKey }) =>
    shown(compute("ecdh", [pairOf(privateKey, true).private ?? "", pairOf(publicKey).public])),
  getCurves: () => Object.values(curves),
};

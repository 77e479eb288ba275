// Hashes, HMAC and key derivation of Node's crypto.
const { compute, coded, join, lacks, nothing } = require("../compute.cjs");
const { bytes, secret, shown, calling, LazyStream, step } = require("./data.cjs");

/** @typedef {import("./data.cjs").Encoding} Encoding */
/** @typedef {import("./data.cjs").Done} Done */

const hashes =
  "md5 sha1 sha224 sha256 sha384 sha512 sha512-224 sha512-256 sha3-224 sha3-256 sha3-384 sha3-512".split(" ");

/** Returns the host's name for one of OpenSSL's. @param {string} given */
function hashName(given) {
  if (hashes.includes(given)) return given;
  const name = String(given).toLowerCase().replace(/^rsa-|^ecdsa-with-|withrsaencryption$/, "")
    .replace(/^sha2?-/, "sha").replace("/", "-");
  return hashes.includes(name) ? name : lacks(`the hash ${given}`);
}

class Digest extends LazyStream {
  #ended = false;
  #add;
  #sum;

  /** @param {(data: Uint8Array) => void} add @param {() => ArrayBuffer} sum */
  constructor(add, sum) {
    super();
    this.#add = add;
    this.#sum = sum;
  }
  _check() {
    if (this.#ended) throw coded("ERR_CRYPTO_HASH_FINALIZED", "Digest already called");
  }
  /** @param {unknown} data @param {Encoding} [encoding] */
  update(data, encoding) {
    this._check();
    this.#add(bytes(data, encoding));
    return this;
  }
  /** @param {Encoding} [encoding] */
  digest(encoding) {
    this._check();
    this.#ended = true;
    return shown(this.#sum(), encoding);
  }
  /** @param {Uint8Array} chunk @param {unknown} _ @param {Done} done */
  _transform(chunk, _, done) {
    step(done, () => void this.update(chunk));
  }
  /** @param {Done} done */
  _flush(done) {
    step(done, () => shown(this.#sum()));
  }
}

class Hash extends Digest {
  #own;
  /** @param {string} algorithm */
  constructor(algorithm) {
    const own = { name: hashName(algorithm), state: nothing };
    super(
      (data) => (own.state = new Uint8Array(compute("hash", [own.name, own.state], data))),
      () => compute("digest", [own.name, own.state]),
    );
    this.#own = own;
  }
  copy() {
    this._check();
    const copy = new Hash(this.#own.name);
    copy.#own.state = this.#own.state;
    return copy;
  }
}

// The host's library cannot hand out the state of an HMAC, so the data waits here.
class Hmac extends Digest {
  /** @param {string} algorithm @param {unknown} key @param {{encoding?: Encoding}} [options] */
  constructor(algorithm, key, options) {
    const args = [hashName(algorithm), secret(key, options?.encoding)];
    /** @type {Uint8Array[]} */
    const parts = [];
    super((data) => parts.push(data.slice()), () => compute("hmac", args, join(parts)));
  }
}

/** @param {unknown} password @param {unknown} salt @param {number} rounds @param {number} size @param {string} hash */
const pbkdf2Sync = (password, salt, rounds, size, hash) =>
  shown(compute("pbkdf2", [hashName(hash), bytes(password), bytes(salt), rounds, size]));

/** @param {string} hash @param {unknown} key @param {unknown} salt @param {unknown} info @param {number} size */
const hkdfSync = (hash, key, salt, info, size) =>
  compute("hkdf", [hashName(hash), secret(key), bytes(salt), bytes(info), size]);

/** @param {unknown} password @param {unknown} salt @param {number} size @param {Record<string, number>} o */
function scryptSync(password, salt, size, o = {}) {
  const costs = [o.N || o.cost || 16384, o.r || o.blockSize || 8, o.p || o.parallelization || 1];
  return shown(compute("scrypt", [bytes(password), bytes(salt), ...costs, size]));
}

/** @param {string} algorithm @param {unknown} data @param {Encoding} encoding */
const hash = (algorithm, data, encoding = "hex") =>
  shown(compute("digest", [hashName(algorithm), ""], bytes(data)), encoding);

module.exports = {
  hashName, Hash, Hmac, hash, pbkdf2Sync, hkdfSync, scryptSync,
  createHash: (/** @type {string} */ algorithm) => new Hash(algorithm),
  createHmac: (/** @type {ConstructorParameters<typeof Hmac>} */ ...args) => new Hmac(...args),
  getHashes: () => [...hashes],
  pbkdf2: calling(pbkdf2Sync),
  hkdf: calling(hkdfSync),
  scrypt: calling(scryptSync),
};

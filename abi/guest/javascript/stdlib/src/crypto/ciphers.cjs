// AES of Node's crypto.
const { Buffer } = require("node:buffer");
const { StringDecoder } = require("node:string_decoder");
const { compute, coded, join, lacks, view, nothing } = require("../compute.cjs");
const { pad, unpad, same } = require("./common.cjs");
const { bytes, secret, LazyStream, step } = require("./data.cjs");

/** @typedef {import("./data.cjs").Encoding} Encoding */
/** @typedef {import("./data.cjs").Done} Done */
/** @typedef {[algorithm: string, key: unknown, iv: unknown, options?: {authTagLength?: number}]} Arguments */

const ciphers = [128, 192, 256].flatMap((bits) => ["cbc", "ctr", "ecb", "gcm"].map((mode) => `aes-${bits}-${mode}`));

/** @param {unknown} fits @param {string} method */
function checkState(fits, method) {
  if (!fits) throw coded("ERR_CRYPTO_INVALID_STATE", `Invalid state for operation ${method}`);
}

/** @param {number} size */
function checkTag(size, wanted = size) {
  if (size === wanted && [4, 8, 12, 13, 14, 15, 16].includes(size)) return;
  throw coded("ERR_CRYPTO_INVALID_AUTH_TAG", `Invalid authentication tag length: ${size}`, TypeError);
}

class AES extends LazyStream {
  #encrypts;
  #mode;
  #key;
  #iv;
  #tagSize;
  #pads = true;
  #ended = false;
  #offset = 0;
  /** Of CBC and ECB: input that is not converted yet. @type {Uint8Array} */
  #rest = nothing;
  /** Of GCM, whose tag the host computes from the whole message. @type {Uint8Array[]} */
  #plain = [];
  /** @type {Uint8Array[]} */
  #additional = [];
  /** @type {Uint8Array | undefined} */
  #tag;
  /** @type {InstanceType<typeof StringDecoder> | undefined} */
  #decoder;

  /** @param {boolean} encrypts @param {Arguments} args */
  constructor(encrypts, [algorithm, key, iv, options]) {
    super();
    const name = String(algorithm).toLowerCase().replace(/^aes-?(\d+)$/, "aes-$1-cbc").replace("id-aes", "aes-");
    if (!ciphers.includes(name)) lacks(`the cipher ${algorithm}`);
    const [, bits, mode] = name.split("-");
    this.#encrypts = encrypts;
    this.#mode = mode;
    this.#key = secret(key);
    this.#iv = iv === null ? nothing : bytes(iv).slice();
    this.#tagSize = options?.authTagLength;
    if (mode === "gcm" ? !this.#iv.length : this.#iv.length !== (mode === "ecb" ? 0 : 16)) {
      throw coded("ERR_CRYPTO_INVALID_IV", "Invalid initialization vector", TypeError);
    }
    if (this.#key.length * 8 !== Number(bits)) {
      throw coded("ERR_CRYPTO_INVALID_KEYLEN", "Invalid key length", RangeError);
    }
    if (mode === "gcm") checkTag(this.#tagSize ?? 16);
  }

  /** @param {Uint8Array} data */
  #blocks(data) {
    const out = view(compute("aes", [this.#key, this.#iv, this.#encrypts ? "encrypt" : "decrypt"], data));
    if (this.#mode === "cbc" && data.length) this.#iv = (this.#encrypts ? out : data).slice(-16);
    return out;
  }

  /** @param {Uint8Array} data */
  #convert(data) {
    if (this.#mode === "ctr") return view(compute("aes_ctr", [this.#key, this.#iv, 128, this.#offset], data));
    if (this.#mode === "gcm") {
      const out = view(compute("gcm_part", [this.#key, this.#iv, this.#offset], data));
      this.#plain.push((this.#encrypts ? data : out).slice());
      return out;
    }
    const all = this.#rest.length ? join([this.#rest, data]) : data;
    const kept = all.length % 16 || (this.#pads && !this.#encrypts ? 16 : 0); // the last block has the padding
    const size = Math.max(0, all.length - kept);
    this.#rest = all.slice(size);
    return this.#blocks(all.subarray(0, size));
  }

  #lastBlock() {
    if (this.#pads && this.#encrypts) return this.#blocks(pad(this.#rest));
    if (this.#pads ? this.#rest.length !== 16 : this.#rest.length % 16) {
      throw coded("ERR_OSSL_WRONG_FINAL_BLOCK_LENGTH", "wrong final block length");
    }
    return this.#pads ? unpad(this.#blocks(this.#rest)) : this.#blocks(this.#rest);
  }

  #authenticate() {
    const tag = view(compute("gcm_tag", [this.#key, this.#iv, join(this.#additional)], join(this.#plain.splice(0))));
    if (this.#encrypts) this.#tag = tag.subarray(0, this.#tagSize);
    else if (!this.#tag || !same(this.#tag, tag.subarray(0, this.#tag.length))) {
      throw new Error("Unsupported state or unable to authenticate data");
    }
  }

  /** @param {Uint8Array} out @param {Encoding} [encoding] */
  #shown(out, encoding) {
    const buffer = Buffer.from(out.buffer);
    if (!encoding || encoding === "buffer") return buffer;
    const forURL = encoding === "base64url"; // which StringDecoder does not know
    this.#decoder ??= new StringDecoder(forURL ? "base64" : encoding);
    const text = this.#ended ? this.#decoder.end(buffer) : this.#decoder.write(buffer);
    return forURL ? Buffer.from(text, "base64").toString(encoding) : text;
  }

  /** @param {unknown} data @param {Encoding} [from] @param {Encoding} [to] */
  update(data, from, to) {
    checkState(!this.#ended, "update");
    const input = bytes(data, from);
    const out = this.#convert(input);
    this.#offset += input.length;
    return this.#shown(out, to);
  }
  /** @param {Encoding} [encoding] */
  final(encoding) {
    checkState(!this.#ended, "final");
    this.#ended = true;
    if (this.#mode === "gcm") this.#authenticate();
    return this.#shown(this.#mode === "cbc" || this.#mode === "ecb" ? this.#lastBlock() : nothing, encoding);
  }
  /** @param {boolean} [pads] */
  setAutoPadding(pads) {
    checkState(!this.#ended, "setAutoPadding");
    this.#pads = Boolean(pads);
    return this;
  }
  /** @param {unknown} data @param {{encoding?: Encoding}} [options] */
  setAAD(data, options) {
    checkState(this.#mode === "gcm" && !this.#offset && !this.#ended, "setAAD");
    this.#additional.push(bytes(data, options?.encoding).slice());
    return this;
  }
  getAuthTag() {
    checkState(this.#encrypts && this.#tag, "getAuthTag");
    return Buffer.from(this.#tag ?? nothing);
  }
  /** @param {unknown} data @param {Encoding} [encoding] */
  setAuthTag(data, encoding) {
    checkState(this.#mode === "gcm" && !this.#encrypts && !this.#ended && !this.#tag, "setAuthTag");
    const tag = bytes(data, encoding).slice();
    checkTag(tag.length, this.#tagSize);
    this.#tag = tag;
    return this;
  }
  /** @param {Uint8Array} chunk @param {unknown} _ @param {Done} done */
  _transform(chunk, _, done) {
    step(done, () => this.update(chunk));
  }
  /** @param {Done} done */
  _flush(done) {
    step(done, () => this.final());
  }
}

module.exports = {
  createCipheriv: (/** @type {Arguments} */ ...args) => new AES(true, args),
  createDecipheriv: (/** @type {Arguments} */ ...args) => new AES(false, args),
  getCiphers: () => [...ciphers],
};

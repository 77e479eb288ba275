// The part of Node's crypto that works with the runtime's hashes and random numbers.
const { Buffer } = require("node:buffer");

const bytes = (data, encoding) => (typeof data === "string" ? Buffer.from(data, encoding) : data);
const shown = (digest, encoding) =>
  encoding && encoding !== "buffer" ? Buffer.from(digest).toString(encoding) : Buffer.from(digest);
const hashes = ["md5", "sha1", "sha256", "sha384", "sha512"];

function named(algorithm) {
  const name = String(algorithm).toLowerCase().replace("-", "");
  if (!hashes.includes(name)) throw new Error(`${algorithm} is not available in handlers: use one of ${hashes}`);
  return name;
}

// Both a hash and an HMAC collect their data, and compute the digest at the end.
class Digest {
  #data = [];
  #compute;
  constructor(compute) {
    this.#compute = compute;
  }
  update(data, encoding) {
    this.#data.push(Buffer.from(bytes(data, encoding)));
    return this;
  }
  copy() {
    const copy = new Digest(this.#compute);
    copy.#data = [...this.#data];
    return copy;
  }
  digest(encoding) {
    const result = this.#compute(Buffer.concat(this.#data));
    this.#compute = () => {
      throw new Error("Digest already called");
    };
    return shown(result, encoding);
  }
}

function createHash(algorithm) {
  const name = named(algorithm);
  return new Digest((data) => guesthand.digest(name, data));
}

function createHmac(algorithm, key) {
  const name = named(algorithm);
  const secret = bytes(key instanceof KeyObject ? key.export() : key);
  return new Digest((data) => guesthand.digest(name, data, secret));
}

class KeyObject {
  #secret;
  type = "secret";
  constructor(secret) {
    this.#secret = secret;
  }
  get symmetricKeySize() {
    return this.#secret.length;
  }
  export() {
    return this.#secret;
  }
}

const signatures = () => require("guesthand:signatures"); // large, so load it only when it is used

// A key for signatures, from a PEM file.
class AsymmetricKey extends KeyObject {
  constructor(pem, key, type = key.type) {
    super(pem);
    Object.assign(this, { type, asymmetricKeyType: key.kind });
    Object.defineProperty(this, "key", { value: key });
    this.asymmetricKeyDetails =
      key.kind === "rsa"
        ? { modulusLength: signatures().sizeOf(key.n) * 8, publicExponent: key.e }
        : { namedCurve: { "P-256": "prime256v1", "P-384": "secp384r1" }[key.curve] };
  }
}

// Accepts what Node does: a PEM file, a KeyObject, or an object with one of them as its key.
function asymmetric(input, type) {
  const key = input?.key && !(input instanceof KeyObject) ? input.key : input;
  if (key instanceof AsymmetricKey) return type && type !== key.type ? new AsymmetricKey(key.export(), key.key, type) : key;
  if (key instanceof KeyObject) throw new TypeError("Invalid key object type secret, expected private or public");
  const pem = Buffer.from(bytes(key)).toString();
  return new AsymmetricKey(pem, signatures().readPEM(pem), type);
}

function createPrivateKey(input) {
  const made = asymmetric(input);
  if (made.type !== "private") throw new TypeError("the key is not a private key");
  return made;
}

const formatOf = (input) => (input?.dsaEncoding === "ieee-p1363" ? "compact" : "der");
const signedHash = (algorithm) => named(String(algorithm).replace(/^(RSA|ecdsa-with)-/i, ""));

function sign(algorithm, data, key) {
  return Buffer.from(signatures().sign(createPrivateKey(key).key, signedHash(algorithm), bytes(data), formatOf(key)));
}

const verify = (algorithm, data, key, signature) =>
  signatures().verify(asymmetric(key).key, signedHash(algorithm), bytes(data), signature, formatOf(key));

class Signer {
  #algorithm;
  #data = [];
  constructor(algorithm) {
    signedHash(algorithm);
    this.#algorithm = algorithm;
  }
  update(data, encoding) {
    this.#data.push(Buffer.from(bytes(data, encoding)));
    return this;
  }
  sign(key, encoding) {
    return shown(sign(this.#algorithm, Buffer.concat(this.#data), key), encoding);
  }
  verify(key, signature, encoding) {
    return verify(this.#algorithm, Buffer.concat(this.#data), key, bytes(signature, encoding));
  }
}

const createSecretKey = (key, encoding) => new KeyObject(Buffer.from(bytes(key, encoding)));

function randomBytes(size, done) {
  const random = Buffer.alloc(size);
  for (let i = 0; i < size; i += 65536) crypto.getRandomValues(random.subarray(i, i + 65536));
  if (!done) return random;
  queueMicrotask(() => done(null, random));
}

function randomFillSync(buffer, offset = 0, size = buffer.byteLength - offset) {
  new Uint8Array(buffer.buffer || buffer, (buffer.byteOffset || 0) + offset, size).set(randomBytes(size));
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
  if (a.byteLength !== b.byteLength) throw new RangeError("Input buffers must have the same byte length");
  const [x, y] = [a, b].map((view) => new Uint8Array(view.buffer || view, view.byteOffset || 0, view.byteLength));
  return x.reduce((difference, byte, i) => difference | (byte ^ y[i]), 0) === 0;
}

function pbkdf2Sync(password, salt, iterations, length, algorithm) {
  const name = named(algorithm);
  const secret = bytes(password);
  const blocks = [];
  for (let made = 0, block = 1; made < length; block++) {
    const index = Buffer.alloc(4);
    index.writeUInt32BE(block);
    let u = guesthand.digest(name, Buffer.concat([bytes(salt), index]), secret);
    const sum = Buffer.from(u);
    for (let i = 1; i < iterations; i++) {
      u = guesthand.digest(name, u, secret);
      for (let j = 0; j < sum.length; j++) sum[j] ^= u[j];
    }
    blocks.push(sum);
    made += sum.length;
  }
  return Buffer.concat(blocks).subarray(0, length);
}

const missing = (name) => () => {
  throw new Error(`crypto.${name} is not available in handlers`);
};

module.exports = {
  createHash,
  createHmac,
  createSecretKey,
  createPrivateKey,
  createPublicKey: (input) => asymmetric(input, "public"),
  createSign: (algorithm) => new Signer(algorithm),
  createVerify: (algorithm) => new Signer(algorithm),
  sign,
  verify,
  KeyObject,
  randomBytes,
  randomFillSync,
  randomInt,
  timingSafeEqual,
  pbkdf2Sync,
  pbkdf2(...args) {
    const done = args.pop();
    queueMicrotask(() => done(null, pbkdf2Sync(...args)));
  },
  getHashes: () => hashes,
  getRandomValues: (view) => crypto.getRandomValues(view),
  randomUUID: () => crypto.randomUUID(),
  webcrypto: crypto,
  subtle: crypto.subtle,
  constants: {},
  ...Object.fromEntries(
    [
      "createCipheriv",
      "createDecipheriv",
      "createECDH",
      "createDiffieHellman",
      "diffieHellman",
      "generateKeyPair",
      "generateKeyPairSync",
      "hkdf",
      "hkdfSync",
      "privateDecrypt",
      "privateEncrypt",
      "publicDecrypt",
      "publicEncrypt",
      "scrypt",
      "scryptSync",
    ].map((name) => [name, missing(name)]),
  ),
};

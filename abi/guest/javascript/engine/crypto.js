// Web Crypto for handlers: random numbers, hashes and HMAC. The hashes are part of runtime.c.
(function (host, shared) {
  "use strict";

  const { view, install } = shared;
  const hashes = { "SHA-1": "sha1", "SHA-256": "sha256", "SHA-384": "sha384", "SHA-512": "sha512" };
  const refuse = (what) => {
    throw new DOMException(`${what} is not available in handlers`, "NotSupportedError");
  };

  const named = (algorithm) => String(algorithm?.name ?? algorithm).toUpperCase();
  const hashOf = (algorithm) => hashes[named(algorithm)] || refuse(`the hash ${named(algorithm)}`);
  const isHMAC = (algorithm) => named(algorithm) === "HMAC" || refuse(named(algorithm));

  const secrets = new WeakMap(); // the bytes of keys
  class CryptoKey {
    constructor(algorithm, extractable, usages) {
      Object.assign(this, { type: "secret", algorithm, extractable, usages: [...usages] });
    }
  }

  function makeKey(bytes, algorithm, extractable, usages) {
    const hash = named(algorithm.hash);
    hashOf(hash);
    if (!bytes.length) throw new DOMException("Zero-length key is not supported", "DataError");
    const key = new CryptoKey({ name: "HMAC", hash: { name: hash }, length: bytes.length * 8 }, extractable, usages);
    secrets.set(key, bytes.slice());
    return key;
  }

  const fromURL = (text) => new Uint8Array(host.fromBase64(text.replace(/-/g, "+").replace(/_/g, "/")));
  const toURL = (bytes) => host.toBase64(bytes).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");

  function mac(key, data, usage) {
    if (!key.usages.includes(usage)) throw new DOMException(`the key does not allow ${usage}`, "InvalidAccessError");
    return host.digest(hashOf(key.algorithm.hash), view(data), secrets.get(key));
  }

  const subtle = {
    async digest(algorithm, data) {
      return host.digest(hashOf(algorithm), view(data));
    },
    async importKey(format, data, algorithm, extractable, usages) {
      isHMAC(algorithm);
      if (format === "raw") return makeKey(view(data), algorithm, extractable, usages);
      if (format === "jwk" && data.kty === "oct") return makeKey(fromURL(data.k), algorithm, extractable, usages);
      return refuse(`the key format ${format}`);
    },
    async exportKey(format, key) {
      if (!key.extractable) throw new DOMException("the key is not extractable", "InvalidAccessError");
      const bytes = secrets.get(key);
      if (format === "raw") return bytes.slice().buffer;
      if (format !== "jwk") return refuse(`the key format ${format}`);
      const alg = key.algorithm.hash.name.replace("SHA-", "HS");
      return { kty: "oct", k: toURL(bytes), alg, ext: true, key_ops: key.usages };
    },
    async generateKey(algorithm, extractable, usages) {
      isHMAC(algorithm);
      const block = ["sha384", "sha512"].includes(hashOf(algorithm.hash)) ? 128 : 64;
      const bytes = new Uint8Array(algorithm.length ? Math.ceil(algorithm.length / 8) : block);
      host.random(bytes);
      return makeKey(bytes, algorithm, extractable, usages);
    },
    async sign(algorithm, key, data) {
      isHMAC(algorithm);
      return mac(key, data, "sign");
    },
    async verify(algorithm, key, signature, data) {
      isHMAC(algorithm);
      const [want, got] = [new Uint8Array(mac(key, data, "verify")), view(signature)];
      // The time does not depend on where the two differ.
      return (
        want.length === got.length && want.reduce((difference, byte, i) => difference | (byte ^ got[i]), 0) === 0
      );
    },
  };
  for (const name of ["encrypt", "decrypt", "deriveBits", "deriveKey", "wrapKey", "unwrapKey"]) {
    subtle[name] = async () => refuse(`crypto.subtle.${name}`);
  }

  const hex = Array.from({ length: 256 }, (_, i) => (i + 256).toString(16).slice(1));

  install({
    CryptoKey,
    crypto: {
      subtle,
      getRandomValues(array) {
        if (array.byteLength > 65536) throw new DOMException("at most 65536 bytes at a time", "QuotaExceededError");
        host.random(view(array));
        return array;
      },
      randomUUID() {
        const b = new Uint8Array(16);
        host.random(b);
        b[6] = (b[6] & 0x0f) | 0x40;
        b[8] = (b[8] & 0x3f) | 0x80;
        return Array.from(b, (byte, i) => ([4, 6, 8, 10].includes(i) ? "-" : "") + hex[byte]).join("");
      },
    },
  });
});

// Each case gives the same line in a handler as in Node. This command makes node.txt:
// node -e 'import("./cases.mjs").then(async (m) => console.log(await m.default({ text: "" })))' >node.txt
import c from "node:crypto";
import zlib from "node:zlib";
import { isAscii, isUtf8 } from "node:buffer";
import { Readable } from "node:stream";
import { promisify } from "node:util";
import { fromNode } from "./from-node.mjs";

const { subtle } = crypto;
const hex = (data) => Buffer.from(data).toString("hex");
const b64 = (text) => Buffer.from(text, "base64");
const short = (data) => c.hash("md5", typeof data === "string" ? data : Buffer.from(data)).slice(0, 12);
const key = Buffer.alloc(32, "key");
const iv = Buffer.alloc(16, 255); // so that counters wrap
const noise = c.createCipheriv("aes-256-ctr", key, iv).update(Buffer.alloc(200_001));
const text = Buffer.from(noise.toString("base64", 0, 9000).repeat(100));
const begun = c.createHash("sha256").update(noise);
const rsa = c.createPrivateKey({ key: b64(fromNode.rsa), format: "der", type: "pkcs8" });
const ec = c.createPrivateKey({ key: fromNode.ec, format: "jwk" });
const ed = c.createPrivateKey({ key: fromNode.ed, format: "jwk" });
const pss = { key: rsa, padding: c.constants.RSA_PKCS1_PSS_PADDING };
const sorted = (object) => JSON.stringify(Object.entries(object).sort());
const each = (list, f) => Promise.all((list.split?.(" ") ?? list).map(f));
const pieces = (data, n) => Array.from({ length: Math.ceil(data.length / n) }, (_, i) => data.subarray(i * n, i * n + n));
const web = (k, algorithm, usage) =>
  subtle.importKey("jwk", (/verify|encrypt/.test(usage) ? c.createPublicKey(k) : k).export({ format: "jwk" }), algorithm, true, [usage]);
const failures = (list, show = (e) => (typeof e.code === "string" ? e.code : e.name)) =>
  each(list, (f) => Promise.resolve().then(f).then(() => "no error", show));
async function all(stream) {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return Buffer.concat(chunks);
}
const through = (data, n, stream) => all(Readable.from(pieces(data, n)).pipe(stream));

const cases = {
  hashes: () => each("md5 SHA-1 sha224 RSA-SHA256 sha384 sha512 sha512-256 sha3-256", (name) =>
    short(c.createHash(name).update("é\ud800").update(noise).update(new Uint16Array([258])).update("ff", "hex").digest("base64url") +
      c.createHmac(name, noise.subarray(0, 200)).update(noise).update("x").digest("latin1"))),
  "top level": () => [short(begun.copy().update("x").digest()), short(begun.copy().digest())],
  streams: () => each([c.createHash("sha1"), c.createHmac("sha1", ""), c.createCipheriv("aes256", key, iv)], async (s) =>
    short(await through(noise, 30_001, s))),
  derive: async () => [await promisify(c.pbkdf2)("p", "", 1000, 70, "sha512"), c.hkdfSync("sha256", key, "s", "i", 40),
    c.scryptSync("p", "s", 24, { N: 64 })].map(short),
  aes: () => each([["cbc", 16], ["ctr", 16], ["ecb", 0], ["gcm", 12], ["gcm", 16]], ([mode, n]) => {
    const [hide, show] = [c.createCipheriv, c.createDecipheriv].map((f) => f(`aes-256-${mode}`, key, iv.subarray(0, n)));
    if (mode === "gcm") [hide, show].forEach((x) => x.setAAD(key));
    const parts = [hide.update("é", "utf8", "base64"), hide.update(noise, null, "base64"), hide.final("base64")];
    if (mode === "gcm") show.setAuthTag(hide.getAuthTag());
    const back = [...pieces(b64(parts.join("")), 40_008).map((p) => show.update(p)), show.final()];
    return short(parts + back.map(short) + (mode === "gcm" && hex(hide.getAuthTag())));
  }),
  "web aes": () => each([{ name: "AES-GCM", iv, additionalData: key }, { name: "AES-GCM", iv: iv.subarray(4), tagLength: 96 },
    { name: "AES-CBC", iv }, { name: "AES-CTR", counter: iv, length: 20 }], async (a) => {
    const password = await subtle.importKey("raw", key, "PBKDF2", false, ["deriveKey"]);
    const k = await subtle.deriveKey({ name: "PBKDF2", hash: "SHA-256", salt: iv, iterations: 9 }, password,
      { name: a.name, length: 128 }, true, ["encrypt", "decrypt", "wrapKey", "unwrapKey"]);
    const hidden = await subtle.encrypt(a, k, noise);
    const again = await subtle.unwrapKey("jwk", await subtle.wrapKey("jwk", k, k, a), k, a, a.name, true, ["decrypt"]);
    return short(short(hidden) + short(await subtle.decrypt(a, again, hidden)) + sorted(await subtle.exportKey("jwk", again)));
  }),
  keys: () => each([[rsa, "pkcs1"], [rsa, "pkcs8"], [ec, "sec1"], [ed, "pkcs8"]], ([k, type]) => {
    const pem = k.export({ format: "pem", type });
    return [short(pem + c.createPublicKey(pem).export({ format: "pem", type: "spki" }) + sorted(k.export({ format: "jwk" }))),
      c.createPrivateKey(Buffer.from(pem)).equals(k), Object.values(k.asymmetricKeyDetails).join()];
  }),
  sign: async () => [c.createSign("sha256").end(noise).sign(rsa), await promisify(c.sign)(null, noise, ed),
    await subtle.sign("RSASSA-PKCS1-v1_5", await web(rsa, { name: "RSASSA-PKCS1-v1_5", hash: "SHA-384" }, "sign"), noise)].map(short),
  verify: () => each([key, iv], async (data) => [
    c.verify("sha256", data, pss, b64(fromNode.pss)), c.verify("sha256", data, rsa, b64(fromNode.pss)),
    c.createVerify("sha256").update(data).verify(ec, fromNode.ecdsa, "base64"), c.verify(null, data, ed, c.sign(null, key, ed)),
    await subtle.verify({ name: "RSA-PSS", saltLength: 32 }, await web(rsa, { name: "RSA-PSS", hash: "SHA-256" }, "verify"),
      c.sign("sha256", key, { ...pss, saltLength: -1 }), data),
    await subtle.verify({ name: "ECDSA", hash: "SHA-512" }, await web(ec, { name: "ECDSA", namedCurve: "P-521" }, "verify"),
      c.sign("sha512", key, { key: ec, dsaEncoding: "ieee-p1363" }), data)]),
  oaep: async () => [c.privateDecrypt(rsa, b64(fromNode.oaep)), c.privateDecrypt({ key: rsa, oaepHash: "sha256" },
    await subtle.encrypt("RSA-OAEP", await web(rsa, { name: "RSA-OAEP", hash: "SHA-256" }, "encrypt"), iv))].map(short),
  async ecdh() {
    const [own, a] = [c.createECDH("prime256v1"), { name: "ECDH", namedCurve: "P-256" }];
    const other = await subtle.generateKey(a, false, ["deriveBits"]);
    const point = await subtle.importKey("raw", own.generateKeys(), a, true, []);
    return [own.computeSecret(await subtle.exportKey("raw", other.publicKey), null, "hex") ===
      hex(await subtle.deriveBits({ ...a, public: point }, other.privateKey, 256)),
    short(c.diffieHellman({ privateKey: ec, publicKey: c.createPublicKey(ec) }))];
  },
  "crypto errors": () => failures([
    () => c.createHash("md5").update(5), () => c.createHmac("md5"), () => c.createHmac("md5", rsa), () => c.timingSafeEqual("a", "b"),
    () => c.createCipheriv("aes-128-cbc", key, iv), () => c.createCipheriv("aes-256-cbc", key, null),
    () => through(iv, 16, c.createDecipheriv("aes256", key, iv)), () => c.createDecipheriv("aes-256-gcm", key, iv).final(),
    () => c.createDecipheriv("aes-256-gcm", key, iv).setAuthTag(iv).final(), () => c.createDecipheriv("aes-256-gcm", key, iv).setAuthTag(""),
    () => subtle.digest("SHA-256", "text"), () => web(ec, { name: "ECDSA", namedCurve: "P-256" }, "sign"),
    async () => subtle.decrypt({ name: "AES-GCM", iv }, await subtle.importKey("raw", key, "AES-GCM", true, ["decrypt"]), key)]),
  zlib: () => each([["Gzip", "Unzip"], ["Deflate", "Unzip", { level: 1, windowBits: 9 }], ["Deflate", "Inflate", { dictionary: text.subarray(0, 99) }],
    ["DeflateRaw", "InflateRaw", { level: 9 }]], async ([pack, unpack, options]) => {
    const packed = await through(text, 70_000, new (class extends zlib[pack] {})(options));
    return [pack === "DeflateRaw" || hex(packed.subarray(0, 2)) + hex(packed.subarray(-4)),
      options?.windowBits ?? packed.length < text.length / 20,
      text.equals(await through(packed, 5000, zlib[`create${unpack}`](options)))];
  }),
  gunzip: async () => [zlib.gunzipSync(Buffer.concat([b64(fromNode.gzip), zlib.gzipSync(""), zlib.gzipSync("2"), Buffer.alloc(5)])),
    await through(b64(fromNode.gzip), 1, zlib.createGunzip()), zlib.gunzipSync(b64(fromNode.gzip).subarray(0, -8), { finishFlush: 2 }),
    zlib.crc32(noise, zlib.crc32("é")), (await promisify(zlib.inflate)(zlib.deflateSync(noise))).equals(noise)].map(String),
  flush: () => new Promise((resolve) => {
    const gzip = zlib.createGzip();
    gzip.pipe(zlib.createGunzip()).on("data", (data) => resolve(`${data}`));
    gzip.write("before the end");
    gzip.flush();
  }),
  "zlib errors": () => failures([() => zlib.gunzipSync("plain"), () => zlib.gunzipSync(b64(fromNode.gzip).fill(1, 30, 31)),
    () => through(b64(fromNode.gzip).subarray(0, 15), 4, zlib.createGunzip()), () => zlib.inflateSync(""), () => zlib.gzipSync({}),
    () => zlib.gzipSync("", { level: 10 }), () => zlib.gunzipSync(zlib.gzipSync(text), { maxOutputLength: 99 })]),
  "web compression": () => each("gzip deflate deflate-raw", async (format) => short(await all(
    new Blob([text]).stream().pipeThrough(new CompressionStream(format)).pipeThrough(new DecompressionStream(format))))),
  encodings: () => each("UTF-8 hex base64 base64url binary ascii ucs2", (name) => {
    const [encoded, room] = [noise.toString(name), Buffer.alloc(8)];
    return [short(encoded + noise.toString(name, -1, 7.5)), short(Buffer.from(encoded, name)), Buffer.byteLength(encoded, name),
      room.write(encoded, 1, 5, name), hex(room)].join();
  }),
  "odd text": () => [...["YQ", "Y", "Y W\n*Jj-_", "YQ==YQ=="].map(b64), Buffer.from("€😀", "latin1"), Buffer.from("abc", "hex")].map(hex),
  atob: async () => [short(btoa(atob(noise.toString("base64")))), atob(" Y Q=\n="), isUtf8(noise), isAscii(text),
    await failures([() => atob("YQ="), () => atob("Y"), () => atob("-_"), () => btoa("€"), () => Buffer.from("", "utf7")])],
};

const others = {
  random: () => [c.sign("sha256", key, pss), c.publicEncrypt(rsa, key), c.sign("sha256", key, ec), zlib.gzipSync(text),
    c.sign(null, key, c.generateKeyPairSync("ec", { namedCurve: "P-384" }).privateKey)].map(short),
  absent: () => failures([() => c.createHash("md4"), () => c.createCipheriv("des3", key, iv), () => c.generateKeyPairSync("rsa"),
    () => zlib.brotliCompressSync(""), () => new c.X509Certificate("")], (e) => e.message.split(" is not available")[0]),
  endless: () => c.pbkdf2Sync("", "", 2 ** 50, 32, "sha256"),
  bomb: () => zlib.gunzipSync(Buffer.concat(Array(1000).fill(zlib.gzipSync(Buffer.alloc(1 << 20))))),
};

export default async function (message) {
  if (message.text) return others[message.text]();
  const lines = [];
  for (const [name, run] of Object.entries(cases)) {
    lines.push(`${name}: ${JSON.stringify(await Promise.resolve().then(run).catch((e) => `${e} ${e.stack}`))}`);
  }
  return lines.join("\n");
}

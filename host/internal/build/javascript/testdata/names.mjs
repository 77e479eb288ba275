/* global names, modules */
// Compares this platform with Node's public names. The test puts `names` and `modules` before this text.
const refuses = Symbol.for("guesthand.absent");
const roots = { globalThis, ...modules };

// Node has accessors on many prototypes where these classes have fields, so an instance stands for the prototype.
const { net, tls, http, fs, crypto: nodeCrypto } = modules;
const instances = {
  "globalThis.AbortController": () => new AbortController(),
  "globalThis.AbortSignal": () => AbortSignal.abort(),
  "globalThis.Blob": () => new Blob([]),
  "globalThis.CompressionStream": () => new CompressionStream("gzip"),
  "globalThis.CryptoKey": () => crypto.subtle.generateKey({ name: "AES-GCM", length: 128 }, true, ["encrypt"]),
  "globalThis.CustomEvent": () => new CustomEvent("a"),
  "globalThis.DecompressionStream": () => new DecompressionStream("gzip"),
  "globalThis.Event": () => new Event("a"),
  "globalThis.File": () => new File([], "a"),
  "globalThis.Intl.Collator": () => new Intl.Collator(),
  "globalThis.Intl.DateTimeFormat": () => new Intl.DateTimeFormat(),
  "globalThis.Intl.Locale": () => new Intl.Locale("en-US"),
  "globalThis.Intl.NumberFormat": () => new Intl.NumberFormat(),
  "globalThis.MessageEvent": () => new MessageEvent("a"),
  "globalThis.Request": () => new Request("https://a.example/"),
  "globalThis.Response": () => new Response(),
  "globalThis.TextDecoder": () => new TextDecoder(),
  "globalThis.TextDecoderStream": () => new TextDecoderStream(),
  "globalThis.TextEncoderStream": () => new TextEncoderStream(),
  "crypto.KeyObject": () => nodeCrypto.createSecretKey(Buffer.alloc(16)),
  "fs.Dir": () => fs.opendirSync("/tmp"),
  "fs/promises.FileHandle": () => fs.promises.open("/tmp/a", "w"),
  "http.ClientRequest": () => http.request("http://a.example/").on("error", () => {}).destroy(),
  "http.IncomingMessage": () => new http.IncomingMessage(),
  "http.Server": () => new http.Server(),
  "net.Socket": () => new net.Socket(),
  "string_decoder.StringDecoder": () => new modules.string_decoder.StringDecoder(),
  "tls.TLSSocket": () => new tls.TLSSocket(),
};

// The engine reads the first, and the builder replaces the second. So they get no hidden values.
const staysUndefined = ["globalThis.Error.prepareStackTrace", "globalThis.global"];

/** Returns undefined for the members of something that is absent itself. */
function ownerAt(path) {
  const [root, ...members] = path.split(".");
  return members.reduce((owner, name) => (owner?.[name]?.[refuses] ? undefined : owner?.[name]), roots[root]);
}

function propertyOf(owner, name) {
  return owner && (Object.getOwnPropertyDescriptor(owner, name) ?? propertyOf(Object.getPrototypeOf(owner), name));
}

function differenceOf(owner, path, name, kind) {
  const property = propertyOf(owner, name);
  if (!property) return kind === "values" || staysUndefined.includes(`${path}.${name}`) ? "undefined" : "missing";
  const value = property.get && !path.endsWith(".prototype") ? owner[name] : property.value;
  if (typeof value === "function") return value[refuses] && "throws";
  if (value !== undefined) return undefined;
  if (guesthand[Symbol.for("guesthand.runtime")].host.isProxy(value)) return "hidden";
  return kind !== "values" && "missing";
}

export default async function () {
  const differences = {};
  for (const [path, kinds] of Object.entries(names)) {
    const instance = path.endsWith(".prototype") && instances[path.replace(".prototype", "")];
    const owner = instance ? await instance() : ownerAt(path);
    for (const [kind, list] of Object.entries(owner ? kinds : {})) {
      for (const name of list.split(" ")) {
        const difference = differenceOf(owner, path, name, kind);
        if (difference) ((differences[path] ??= {})[difference] ??= []).push(name);
      }
    }
  }
  return differences;
}

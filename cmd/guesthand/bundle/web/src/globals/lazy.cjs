// Every script begins with this file. It defines the names of the other files here, and loads each at its first use.
const { host, shared } = require("../runtime.cjs");

const globals = {
  url: "URL URLSearchParams",
  buffer: "Buffer",
  process: "process",
  blob: "Blob File FormData",
  intl: "Intl",
  rare: "MessageChannel MessagePort MessageEvent",
  streams:
    "ReadableStream WritableStream TransformStream TextDecoderStream TextEncoderStream " +
    "ByteLengthQueuingStrategy CountQueuingStrategy ReadableStreamDefaultReader WritableStreamDefaultWriter",
};

const load = (/** @type {string} */ file) => shared.require(`globals/${file}`);

for (const [file, names] of Object.entries(globals)) {
  for (const name of names.split(" ")) {
    // The file replaces this property. While it loads, the name is undefined.
    Object.defineProperty(globalThis, name, {
      configurable: true,
      get() {
        load(file);
        return Object.getOwnPropertyDescriptor(globalThis, name)?.value;
      },
      set(value) {
        load(file);
        shared.install({ [name]: value });
      },
    });
  }
}

/** Defines methods that a file exports. @param {string} file @param {object} target @param {string} names */
function methods(file, target, names) {
  for (const name of names.split(" ")) {
    /** @type {Function | undefined} */
    let real;
    const { [name]: value } = {
      [name](/** @type {unknown[]} */ ...args) {
        return (real ??= load(file)[name]).apply(this, args);
      },
    };
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
  }
}

const TypedArray = Object.getPrototypeOf(Uint8Array);
for (const type of [Number, BigInt, Date, Array, TypedArray]) methods("intl", type.prototype, "toLocaleString");
methods("intl", Date.prototype, "toLocaleDateString toLocaleTimeString");
methods("collator", String.prototype, "localeCompare");
methods("rare", String.prototype, "toLocaleLowerCase toLocaleUpperCase");
methods("rare", performance, "mark measure getEntries getEntriesByName getEntriesByType clearMarks clearMeasures");

// The runtime's crypto.subtle has only HMAC. The file replaces importKey, and passes on what it does not know.
const { importKey } = crypto.subtle;
let signatures = false;
crypto.subtle.importKey = (/** @type {any[]} */ ...args) => {
  if (signatures || /^HMAC$/i.test(args[2]?.name ?? args[2])) return Reflect.apply(importKey, crypto.subtle, args);
  load("signatures");
  signatures = true;
  return Reflect.apply(crypto.subtle.importKey, crypto.subtle, args);
};

const zone = host.attribute("config.TZ");
if (zone) load("intl").setLocalZone(host.text(zone));

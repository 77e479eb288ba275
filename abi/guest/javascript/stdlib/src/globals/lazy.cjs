// Every script begins with this file. It defines the names of the other files here, and loads each at its first use.
const { host, shared } = require("../runtime.cjs");
const { encode, decode } = require("../compute.cjs");

const globals = {
  url: "URL URLSearchParams",
  buffer: "Buffer",
  process: "process",
  blob: "Blob File FormData",
  intl: "Intl",
  compression: "CompressionStream DecompressionStream",
  rare: "MessageChannel MessagePort MessageEvent",
  streams:
    "ReadableStream WritableStream TransformStream TextDecoderStream TextEncoderStream " +
    "ByteLengthQueuingStrategy CountQueuingStrategy ReadableStreamDefaultReader WritableStreamDefaultWriter " +
    "ReadableByteStreamController ReadableStreamBYOBReader ReadableStreamBYOBRequest ReadableStreamDefaultController " +
    "TransformStreamDefaultController WritableStreamDefaultController",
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
for (const type of [Number, BigInt, Date, Array]) methods("intl", type.prototype, "toLocaleString");
const { values } = TypedArray.prototype; // it refuses what is no typed array
TypedArray.prototype.toLocaleString = {
  toLocaleString(/** @type {[]} */ ...args) {
    return [...values.call(this)].toLocaleString(...args);
  },
}.toLocaleString;
methods("intl", Date.prototype, "toLocaleDateString toLocaleTimeString");
methods("collator", String.prototype, "localeCompare");
methods("rare", String.prototype, "toLocaleLowerCase toLocaleUpperCase");
methods("rare", performance, "mark measure getEntries getEntriesByName getEntriesByType clearMarks clearMeasures");

methods("subtle", crypto.subtle, Object.keys(crypto.subtle).join(" "));

// The runtime's own atob and btoa convert character by character.
/** @param {string} from @param {string} to @param {unknown} text */
function recode(from, to, text) {
  try {
    return encode(to, decode(from, String(text)));
  } catch (e) {
    throw e instanceof Error && e.name === "Error" ? new DOMException(e.message, "InvalidCharacterError") : e;
  }
}

// Without a terminal and a debugger, most of these do nothing in Node either.
const nothing = () => {};
Object.assign(console, { clear: nothing, profile: nothing, profileEnd: nothing, timeStamp: nothing, dirxml: console.log });

require("../absent.js").hide(globalThis, "", "require"); // for code in eval; the builder replaces it where a script needs it

// Handlers share the part of the start in which this file and the other globals load, so that part cannot call the host. Each
// handler calls this function afterwards.
exports.startOwn = () => {
  Object.assign(globalThis, {
    atob: (/** @type {unknown} */ text) => recode("atob", "latin1", text),
    btoa: (/** @type {unknown} */ text) => recode("btoa", "base64", text),
  });
  const zone = host.attribute("config.TZ");
  if (zone) load("intl").setLocalZone(host.text(zone));
};

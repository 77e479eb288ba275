// The web's API for handlers, without HTTP, which is in fetch.js. Larger and rarely used parts, such as URL, come
// from library.js.
//
// Like the other files of the runtime, this one is evaluated to a function. It gets the runtime's host calls, and an
// object in which the files share functions.
(function (host, shared) {
  "use strict";

  // Defines global names like those of a browser: they do not show up when the global object is listed.
  shared.install = (values) => {
    for (const [name, value] of Object.entries(values)) {
      Object.defineProperty(globalThis, name, { value, configurable: true, writable: true });
    }
  };

  class DOMException extends Error {
    constructor(message = "", options = "Error") {
      super(message, options);
      const name = typeof options === "object" ? (options?.name ?? "Error") : options;
      Object.defineProperty(this, "name", { value: name, configurable: true, writable: true });
    }
    get code() {
      return (
        "IndexSize - HierarchyRequest WrongDocument InvalidCharacter - NoModificationAllowed NotFound NotSupported " +
        "InUseAttribute InvalidState Syntax InvalidModification Namespace InvalidAccess - TypeMismatch Security " +
        "Network Abort URLMismatch QuotaExceeded Timeout InvalidNodeType DataClone"
      ).split(" ").findIndex((name) => `${name}Error` === this.name) + 1;
    }
  }

  class Event {
    constructor(type, { cancelable = false, bubbles = false } = {}) {
      Object.assign(this, {
        type: String(type),
        cancelable,
        bubbles,
        defaultPrevented: false,
        target: null,
        currentTarget: null,
        timeStamp: now(),
      });
    }
    preventDefault() {
      this.defaultPrevented = this.cancelable;
    }
    stopPropagation() {}
    stopImmediatePropagation() {
      this.stopped = true;
    }
  }

  class CustomEvent extends Event {
    constructor(type, options = {}) {
      super(type, options);
      this.detail = options.detail ?? null;
    }
  }

  class EventTarget {
    #listeners = []; // {type, call, once}
    addEventListener(type, call, options) {
      if (!call || options?.signal?.aborted || this.#listeners.some((l) => l.type === type && l.call === call)) return;
      this.#listeners.push({ type, call, once: options?.once });
      options?.signal?.addEventListener("abort", () => this.removeEventListener(type, call));
    }
    removeEventListener(type, call) {
      const at = this.#listeners.findIndex((l) => l.type === type && l.call === call);
      if (at >= 0) this.#listeners.splice(at, 1)[0].removed = true;
    }
    dispatchEvent(event) {
      event.target = event.currentTarget = this;
      const { type } = event;
      const calls = this.#listeners.filter((l) => l.type === type);
      if (typeof this[`on${type}`] === "function") calls.push({ call: this[`on${type}`] });
      for (const { call, once, removed } of calls) {
        if (event.stopped) break;
        if (removed) continue;
        if (once) this.removeEventListener(type, call);
        if (typeof call === "function") call.call(this, event);
        else call.handleEvent(event);
      }
      return !event.defaultPrevented;
    }
  }

  let abort; // a function that aborts a signal
  class AbortSignal extends EventTarget {
    static {
      abort = (signal, reason = new DOMException("This operation was aborted", "AbortError")) => {
        if (signal.aborted) return;
        signal.aborted = true;
        signal.reason = reason;
        signal.dispatchEvent(new Event("abort"));
      };
    }
    aborted = false;
    reason = undefined;
    get [Symbol.toStringTag]() {
      return "AbortSignal";
    }
    throwIfAborted() {
      if (this.aborted) throw this.reason;
    }
    static abort(reason) {
      const signal = new AbortSignal();
      abort(signal, reason);
      return signal;
    }
    static timeout(ms) {
      const signal = new AbortSignal();
      shared.loop.setLimit(
        () => abort(signal, new DOMException("The operation was aborted due to timeout", "TimeoutError")),
        ms,
      );
      return signal;
    }
    static any(signals) {
      const signal = new AbortSignal();
      for (const s of signals) {
        if (s.aborted) abort(signal, s.reason);
        else s.addEventListener("abort", () => abort(signal, s.reason));
      }
      return signal;
    }
  }

  class AbortController {
    signal = new AbortSignal();
    abort(reason) {
      abort(this.signal, reason);
    }
  }

  class TextEncoder {
    get encoding() {
      return "utf-8";
    }
    encode(text = "") {
      return new Uint8Array(host.bytes(String(text).toWellFormed()));
    }
    encodeInto(text, target) {
      let read = 0;
      let written = 0;
      for (const character of text) {
        const bytes = this.encode(character);
        if (written + bytes.length > target.length) break;
        target.set(bytes, written);
        written += bytes.length;
        read += character.length;
      }
      return { read, written };
    }
  }

  const view = (data) =>
    ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data);
  const encodings = {
    "utf-8": "utf-8",
    utf8: "utf-8",
    "utf-16le": "utf-16le",
    "utf-16": "utf-16le",
    ucs2: "utf-16le",
  };
  for (const name of ["latin1", "iso-8859-1", "windows-1252", "ascii", "us-ascii"]) encodings[name] = "windows-1252";
  const upper = "€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ"; // of windows-1252, from 0x80

  // Returns how many bytes at the end are the beginning of a character in UTF-8.
  function incomplete(bytes) {
    for (let back = 1; back <= Math.min(3, bytes.length); back++) {
      const byte = bytes[bytes.length - back];
      if (byte >= 0xc0) return back < (byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2) ? back : 0;
      if (byte < 0x80) return 0;
    }
    return 0;
  }

  // Decodes invalid UTF-8. As the Encoding standard says, each broken beginning of a character becomes one U+FFFD.
  function repaired(bytes) {
    const valid = [];
    let from = 0;
    for (let i = 0; i < bytes.length; ) {
      const start = i;
      const lead = bytes[i++];
      if (lead < 0x80) continue;
      const end = start + (lead > 0xf4 || lead < 0xc2 ? 0 : lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2);
      const low = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80;
      const high = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf;
      if (bytes[i] >= low && bytes[i] <= high) while (i < end && bytes[i] >> 6 === 2) i++;
      if (i === end) continue;
      valid.push(host.readText(bytes, from, start));
      from = i;
    }
    return [...valid, host.readText(bytes, from, bytes.length)].join("\ufffd");
  }

  class TextDecoder {
    #rest = new Uint8Array(0);
    #begun = false; // a byte order mark counts only at the beginning of a stream
    constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
      const encoding = encodings[String(label).trim().toLowerCase()];
      if (!encoding) {
        const error = new RangeError(`The encoding ${label} is not available`);
        shared.reportEncoding?.(String(label), error);
        throw error;
      }
      Object.assign(this, { encoding, fatal, ignoreBOM });
    }
    decode(data = new Uint8Array(0), { stream = false } = {}) {
      let bytes = view(data);
      if (this.#rest.length) bytes = join([this.#rest, bytes]);
      const keep = !stream
        ? 0
        : this.encoding === "utf-8"
          ? incomplete(bytes)
          : this.encoding === "utf-16le"
            ? (bytes.length % 2) + (bytes[(bytes.length & ~1) - 1] >> 2 === 0x36 ? 2 : 0) // half a surrogate pair
            : 0;
      this.#rest = bytes.slice(bytes.length - keep);
      const text = this.#text(bytes.subarray(0, bytes.length - keep));
      const marked = !this.#begun && !this.ignoreBOM && text.charCodeAt(0) === 0xfeff;
      this.#begun = stream && (this.#begun || text !== "");
      return marked ? text.slice(1) : text;
    }
    #invalid() {
      if (this.fatal) throw new TypeError(`The encoded data was not valid for encoding ${this.encoding}`);
    }
    #text(bytes) {
      if (this.encoding === "utf-8") return host.readText(bytes, 0, bytes.length) ?? this.#invalid() ?? repaired(bytes);
      const units =
        this.encoding === "utf-16le"
          ? Array.from({ length: bytes.length >> 1 }, (_, i) =>
              String.fromCharCode(bytes[2 * i] | (bytes[2 * i + 1] << 8)),
            )
          : Array.from(bytes, (byte) =>
              byte >= 0x80 && byte < 0xa0 ? upper[byte - 0x80] : String.fromCharCode(byte),
            );
      const text = units.join("") + (this.encoding === "utf-16le" && bytes.length % 2 ? "\ud800" : "");
      return text.isWellFormed() ? text : (this.#invalid() ?? text.toWellFormed());
    }
  }

  // Returns one Uint8Array with the bytes of several.
  function join(parts) {
    const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
    let at = 0;
    for (const part of parts) {
      all.set(part, at);
      at += part.length;
    }
    return all;
  }
  Object.assign(shared, { view, join });

  // ---- Copies of values

  const primitives = [Boolean, Number, String, BigInt];
  function clone(value, copies) {
    if (typeof value === "function" || typeof value === "symbol") {
      throw new DOMException(`${String(value)} could not be cloned.`, "DataCloneError");
    }
    if (typeof value !== "object" || value === null) return value;
    if (copies.has(value)) return copies.get(value);
    const keep = (copy) => {
      copies.set(value, copy);
      return copy;
    };
    if (["Blob", "File", "CryptoKey"].includes(value[Symbol.toStringTag])) return value; // they never change
    if (value instanceof Date) return keep(new Date(value));
    if (value instanceof RegExp) return keep(new RegExp(value.source, value.flags));
    if (primitives.some((type) => value instanceof type)) return keep(Object(value.valueOf()));
    if (value instanceof ArrayBuffer && value.resizable) {
      const copy = new ArrayBuffer(value.byteLength, { maxByteLength: value.maxByteLength });
      new Uint8Array(copy).set(new Uint8Array(value));
      return keep(copy);
    }
    if (value instanceof ArrayBuffer) return keep(value.slice());
    if (ArrayBuffer.isView(value)) {
      // a Buffer, for example, becomes a Uint8Array
      const length = value instanceof DataView ? value.byteLength : value.length;
      return keep(new globalThis[value[Symbol.toStringTag]](clone(value.buffer, copies), value.byteOffset, length));
    }
    if (value instanceof Map) {
      const copy = keep(new Map());
      for (const [key, item] of [...value]) copy.set(clone(key, copies), clone(item, copies));
      return copy;
    }
    if (value instanceof Set) {
      const copy = keep(new Set());
      for (const item of [...value]) copy.add(clone(item, copies));
      return copy;
    }
    if (value instanceof Error) {
      const copy = keep(
        Object.create(
          (globalThis[value.name]?.prototype instanceof Error ? globalThis[value.name] : Error).prototype,
        ),
      );
      for (const name of ["message", "stack", "cause"]) {
        if (Object.hasOwn(value, name))
          Object.defineProperty(copy, name, {
            value: clone(value[name], copies),
            configurable: true,
            writable: true,
          });
      }
      return copy;
    }
    if (
      value instanceof Promise ||
      value instanceof WeakMap ||
      value instanceof WeakSet ||
      value instanceof WeakRef
    ) {
      throw new DOMException(`${Object.prototype.toString.call(value)} could not be cloned.`, "DataCloneError");
    }
    const copy = keep(Array.isArray(value) ? new Array(value.length) : {});
    for (const key of Object.keys(value)) {
      if (key === "__proto__") Object.defineProperty(copy, key, { configurable: true, enumerable: true, writable: true });
      copy[key] = clone(value[key], copies);
    }
    return copy;
  }

  // ---- Base64, times, and small things

  function btoa(text) {
    const bytes = Uint8Array.from(String(text), (character) => {
      if (character.charCodeAt(0) > 255)
        throw new DOMException(
          "The string contains characters outside of the Latin1 range.",
          "InvalidCharacterError",
        );
      return character.charCodeAt(0);
    });
    return host.toBase64(bytes);
  }

  function atob(text) {
    const digits = String(text).replace(/[\t\n\f\r ]/g, "");
    const bare = digits.length % 4 === 0 ? digits.replace(/==?$/, "") : digits;
    if (bare.length % 4 === 1 || /[^A-Za-z0-9+/]/.test(bare)) {
      throw new DOMException("The string to be decoded is not correctly encoded.", "InvalidCharacterError");
    }
    return latin1(new Uint8Array(host.fromBase64(bare)));
  }

  function latin1(bytes) {
    let text = "";
    for (let i = 0; i < bytes.length; i += 8192) text += String.fromCharCode(...bytes.subarray(i, i + 8192));
    return text;
  }

  const now = () => host.now();

  Error.captureStackTrace ??= (target, above) => {
    const all = new Error().stack.trimEnd().split("\n").slice(2);
    const lines = all.slice(all.findIndex((line) => line.startsWith(`    at ${above?.name} (`)) + 1);
    const value = Error.prepareStackTrace
      ? Error.prepareStackTrace(target, shared.require("globals/rare").callSites(lines))
      : [heading(target), ...lines].join("\n");
    Object.defineProperty(target, "stack", { value, configurable: true, writable: true });
  };
  function heading(error) {
    try {
      return Error.prototype.toString.call(error);
    } catch (e) { // a getter needs a field that the constructor has not set yet
      return "Error";
    }
  }
  for (const name of ["dispose", "asyncDispose"]) Symbol[name] ??= Symbol.for(`Symbol.${name}`);
  Error.stackTraceLimit ??= 10;

  shared.install({
    DOMException,
    Event,
    CustomEvent,
    EventTarget,
    AbortSignal,
    AbortController,
    TextEncoder,
    TextDecoder,
    atob,
    btoa,
    self: globalThis,
    structuredClone: (value) => clone(value, new Map()),
    queueMicrotask(call) {
      Promise.resolve()
        .then(call)
        .catch((e) => shared.failed(e));
    },
    performance: {
      now,
      get timeOrigin() {
        return Date.now() - now();
      },
      toJSON: () => ({ timeOrigin: performance.timeOrigin }),
    },
  });
});

// Small parts of the platform that few scripts use.
const { report } = require("../absent.js");
const { shared } = require("../runtime.cjs");

class MessageEvent extends Event {
  /** @param {string} type @param {{data?: unknown}} [options] */
  constructor(type, options) {
    super(type);
    this.data = options?.data ?? null;
  }
}

/** @type {WeakMap<MessagePort, MessagePort>} */
const peers = new WeakMap();

class MessagePort extends EventTarget {
  /** @type {MessageEvent[]} Messages wait for the first listener. */
  #waiting = [];
  #started = false;
  /** @type {unknown} */
  #listener = null;
  postMessage(/** @type {unknown} */ value) {
    const peer = peers.get(this);
    if (!peer) return;
    peer.#waiting.push(new MessageEvent("message", { data: structuredClone(value) }));
    if (peer.#started) peer.start();
  }
  start() {
    this.#started = true;
    for (const event of this.#waiting.splice(0)) setImmediate(() => this.dispatchEvent(event));
  }
  get onmessage() {
    return this.#listener;
  }
  set onmessage(listener) {
    this.#listener = listener;
    this.start();
  }
  /** @param {Parameters<EventTarget["addEventListener"]>} args */
  addEventListener(...args) {
    super.addEventListener(...args);
    this.start();
  }
  on(/** @type {string} */ type, /** @type {(data: unknown) => void} */ call) {
    this.addEventListener(type, (event) => call(Reflect.get(event, "data")));
    return this;
  }
  close() {
    for (const port of [this, peers.get(this)]) setImmediate(() => port?.dispatchEvent(new Event("close")));
    peers.delete(peers.get(this) ?? this);
    peers.delete(this);
  }
  ref() {} // a port never keeps a run alive
  unref() {}
}

class MessageChannel {
  port1 = new MessagePort();
  port2 = new MessagePort();
  constructor() {
    peers.set(this.port1, this.port2).set(this.port2, this.port1);
  }
}

shared.install({ MessageChannel, MessagePort, MessageEvent });

// ---- The marks of performance

/** @typedef {{name: string, entryType: string, startTime: number, duration: number, detail: unknown}} Entry */
/** @type {Entry[]} */
let entries = [];

/** @type {(name?: string, type?: string) => (entry: Entry) => boolean} */
const matches = (name, type) => (e) => (name ?? e.name) === e.name && (type ?? e.entryType) === e.entryType;
/** @type {(name?: string, type?: string) => Entry[]} */
const find = (name, type) => entries.filter(matches(name, type)).sort((a, b) => a.startTime - b.startTime);
const add = (/** @type {Entry} */ entry) => entries[entries.push(entry) - 1];
/** @type {(type: string) => (name?: string) => void} */
const clear = (type) => (name) => void (entries = entries.filter((entry) => !matches(name, type)(entry)));

function timeOf(/** @type {string | number | undefined} */ mark) {
  if (typeof mark !== "string") return mark;
  const entry = entries.findLast(matches(mark, "mark"));
  if (!entry) throw new DOMException(`there is no mark ${JSON.stringify(mark)}`, "SyntaxError");
  return entry.startTime;
}

// ---- Case

/** Reports whether a language has an i with a dot and one without. @param {unknown} locales */
function isTurkic(locales) {
  const [language] = String([locales].flat()[0]).toLowerCase().split("-");
  if (language === "el" || language === "lt") throw report(new RangeError(`handlers have no rules for case in ${language}`));
  return language === "tr" || language === "az";
}

module.exports = {
  mark: (/** @type {string} */ name, { startTime = performance.now(), detail = null } = {}) =>
    add({ name, entryType: "mark", startTime, duration: 0, detail }),
  /** @param {string} name @param {string | import("perf_hooks").MeasureOptions} [from] @param {string} [to] */
  measure(name, from, to) {
    const { start, end = to, duration, detail = null } = typeof from === "object" ? from : { start: from };
    const startTime = timeOf(start) ?? (duration === undefined ? 0 : Number(timeOf(end)) - duration);
    const took = duration ?? (timeOf(end) ?? performance.now()) - startTime;
    return add({ name, entryType: "measure", startTime, duration: took, detail });
  },
  getEntries: () => find(),
  getEntriesByName: find,
  getEntriesByType: (/** @type {string} */ type) => find(undefined, type),
  clearMarks: clear("mark"),
  clearMeasures: clear("measure"),

  toLocaleLowerCase(/** @type {unknown} */ locales) {
    return (isTurkic(locales) ? `${this}`.replace(/İ|I\u0307/g, "i").replaceAll("I", "ı") : `${this}`).toLowerCase();
  },
  toLocaleUpperCase(/** @type {unknown} */ locales) {
    return (isTurkic(locales) ? `${this}`.replaceAll("i", "İ") : `${this}`).toUpperCase();
  },

  /** Returns the lines of a stack as Error.prepareStackTrace gets them. null means unknown. @param {string[]} lines */
  callSites: (lines) =>
    lines.map((text) => {
      const [, name, file, line] = /at (.*?) \((.*?)(?::(\d+))?\)$/.exec(text) ?? [];
      return {
        getFunctionName: () => (name === "<anonymous>" ? null : name),
        getFileName: () => (line ? file : null),
        getLineNumber: () => (line ? Number(line) : null),
        getColumnNumber: () => null,
        getMethodName: () => null,
        getTypeName: () => null,
        getThis: () => undefined,
        isEval: () => file === "<input>",
        isNative: () => file === "native",
        toString: () => text.replace("    at ", ""),
      };
    }),
};

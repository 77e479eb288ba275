const util = require("util/");
const timers = require("node:timers/promises");
const { host: { isProxy }, shared } = require("../runtime.cjs");

// Node's own code. The npm package util shows a Map as {}.
const node = () => require("node-inspect-extracted");
shared.prepare(node, 10);
const inspect = (...args) => node().inspect(...args);
inspect.custom = Symbol.for("nodejs.util.inspect.custom");
for (const name of ["colors", "styles", "defaultOptions"]) {
  Object.defineProperty(inspect, name, { get: () => node().inspect[name], set: (v) => (node().inspect[name] = v) });
}

function promisify(call) {
  if (call === setTimeout) return timers.setTimeout;
  if (call === setImmediate) return timers.setImmediate;
  return call?.[promisify.custom] ?? util.promisify(call);
}
promisify.custom = Symbol.for("nodejs.util.promisify.custom");

const tagged = (tag) => (value) => Object.prototype.toString.call(value) === `[object ${tag}]`;

module.exports = {
  ...util,
  TextEncoder,
  TextDecoder,
  inspect,
  promisify,
  debug: util.debuglog,
  types: {
    ...util.types, isProxy, isKeyObject: tagged("KeyObject"), isCryptoKey: (value) => value instanceof CryptoKey,
    isModuleNamespaceObject: tagged("Module"),
    isExternal: () => false, // only native addons make such values
  },
  format: (...args) => node().format(...args),
  formatWithOptions: (...args) => node().formatWithOptions(...args),
  // The npm package replaces the prototype, and so loses the methods that it has already.
  inherits(type, base) {
    Object.defineProperty(type, "super_", { value: base, configurable: true, writable: true });
    Object.setPrototypeOf(type.prototype, base.prototype);
  },
  isDeepStrictEqual: (a, b) => require("assert/build/internal/util/comparisons.js").isDeepStrictEqual(a, b),
  stripVTControlCharacters: (text) => node().stripVTControlCharacters(text),
  styleText: (style, text) => text, // as in Node when the output is not a terminal
  toUSVString: (text) => `${text}`.toWellFormed(),
};

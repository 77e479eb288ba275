// What a script gets in place of machine code. The build decides where: see natives.go.
import { unsupported } from "./runtime.js";

/** The native packages that have loaded, and whose importers have no fallback. */
const relied = new Set();

/** @param {string} what @param {string} advice */
const refusal = (what, advice) => unsupported(what, `it needs machine code; ${advice}`, "fatal");

/** Many packages catch this error, and go on in JavaScript. @param {string} name @param {string} advice */
const missing = (name, advice) =>
  Object.assign(new Error(`${name} needs a native addon, which a handler cannot load; ${advice}`), { code: "MODULE_NOT_FOUND" });

/**
 * Some packages load their addon only when they are used.
 * @param {string} name @param {string} advice @param {boolean} needed The package has no try around it.
 */
export function addon(name, advice, needed) {
  if (needed && relied.has(name)) refusal(name, advice)();
  throw missing(name, advice);
}

/** Stands for a package that looks for an addon. @param {Parameters<typeof addon>} args */
export function loader(...args) {
  const find = () => addon(...args);
  return Object.assign(find, { find, path: find, resolve: find });
}

/** Code asks for these to learn what a value is. */
const probes = ["then", "__esModule"];

/**
 * Returns a value that has every member. It can be passed on, bound and extended, but not called or converted.
 * @param {string} path @param {string} advice @param {string[]} members The names that it exports. @returns {Function}
 */
function placeholder(path, advice, members = []) {
  const refuse = refusal(path, advice);
  /** @param {string | symbol} key */
  const isMember = (key) => typeof key === "string" && !(key in refuse) && !probes.includes(key);
  /** @param {string} key */
  const member = (key) => (key === "default" ? value : placeholder(`${path}.${key}`, advice));
  Object.defineProperties(refuse, { [Symbol.toPrimitive]: { value: refuse }, [Symbol.iterator]: { value: refuse } });
  for (const key of members.filter(isMember)) {
    Object.defineProperty(refuse, key, { enumerable: true, configurable: true, get: () => member(key) });
  }
  /** @type {Function} */
  const value = new Proxy(refuse, {
    get: (_, key) => (isMember(key) ? member(String(key)) : Reflect.get(refuse, key)),
    getPrototypeOf: () => new Proxy(Function.prototype, { get: (_, key) => Reflect.get(value, key) }), // for import *
    set: (_, key, other) => Reflect.defineProperty(refuse, key, { value: other, configurable: true, writable: true }),
  });
  return value;
}

/**
 * Returns the exports of a native package. If it fails and there are members, it returns a placeholder.
 * @param {string} name @param {string} advice @param {() => unknown} real @param {string[]} [members]
 */
export function load(name, advice, real, members) {
  try {
    const exports = real();
    if (members) relied.add(name);
    return exports;
  } catch { // the package's own error advises installing it again
    if (!members) throw missing(name, advice);
    return placeholder(name, advice, members);
  }
}

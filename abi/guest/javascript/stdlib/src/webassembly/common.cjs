// What the parts of the global WebAssembly share.
const { host } = require("../runtime.cjs");

/**
 * These are the types of host/internal/sandbox/engine/rewrite/lower.go, which explains them.
 * @typedef {"function" | "table" | "memory" | "global"} Kind
 * @typedef {{module?: string, name: string, kind: Kind, index: number, door: number}} Linked
 * @typedef {{type: string, op?: string, index: number}} Back
 * @typedef {{initial: number, maximum?: number, element?: string, shared?: boolean}} Extent
 * @typedef {{imports?: Linked[], exports?: Linked[], backs?: Back[], doors: string[], init: number, start: number,
 *   memory?: Extent, tables?: Extent[], entries?: number[], changed: number, state: number,
 *   globals: Record<number, {get: number, set: number, mutable: boolean}>, segments?: [number, number][],
 *   custom?: {name: string, data: string | null}[]}} About
 * @typedef {{number: number, about: About, refused?: string}} Known A module that the build has found.
 */

/** @param {string} name @returns {ArrayBuffer} */
const section = (name) => host.attribute(`section.guesthand.webassembly.${name}`);

class CompileError extends Error {}
class LinkError extends Error {}
class RuntimeError extends Error {}
for (const [value, type] of Object.entries({ CompileError, LinkError, RuntimeError })) {
  Object.defineProperty(type.prototype, "name", { value, configurable: true, writable: true });
}

/** @param {string} text @returns {never} */
function trap(text) {
  throw text === "stack overflow" ? new RangeError("Maximum call stack size exceeded") : new RuntimeError(text);
}

/** Converts an argument to a size or an index. @param {unknown} value @param {string} name */
function unsigned(value, name) {
  const n = Math.trunc(Number(value));
  if (typeof value === "bigint" || !(n >= 0 && n < 2 ** 32)) throw new TypeError(`WebAssembly: ${name} must be a number from 0 to 2^32 - 1`);
  return n;
}

/** @param {Extent} extent @param {number} most @returns {[initial: number, maximum: number]} */
function limitsOf(extent, most) {
  const initial = unsigned(extent.initial, "initial");
  const maximum = extent.maximum === undefined ? Infinity : unsigned(extent.maximum, "maximum");
  if (initial > Math.min(maximum, most)) throw new RangeError(`WebAssembly: initial must be at most ${Math.min(maximum, most)}`);
  return [initial, maximum];
}

/** Reports whether a memory or a table can be imported. @param {number} size @param {number} maximum @param {Extent} [wanted] */
const fits = (size, maximum, wanted) => size >= (wanted?.initial ?? 0) && maximum <= (wanted?.maximum ?? Infinity);

/** The key of the state that the classes show only to each other. */
const inside = Symbol("inside");

module.exports = { section, CompileError, LinkError, RuntimeError, trap, unsigned, limitsOf, fits, inside };

// The instructions that a lowered module leaves to the script.
const { trap, inside } = require("./common.cjs");
const { growMemory } = require("./state.cjs");

/** Traps unless a range is in bounds. @param {number} at @param {number} n @param {number} size @param {string} what */
function within(at, n, size, what) {
  if ((at >>> 0) + (n >>> 0) > size) trap(`out of bounds ${what} access`);
}

/** Reports whether a function is the script's, or has the type. @param {Function} f @param {string} type */
const hasType = (f, type) => (Reflect.get(f, inside) ?? type) === type;

/** @param {import("./common.cjs").Back} back @param {import("./state.cjs").Holder} holder @param {Uint8Array[]} segments */
function memoryInstruction({ op, index }, holder, segments) {
  if (op === "memory.grow") return (/** @type {number} */ pages) => growMemory(holder, pages >>> 0);
  if (op === "data.drop") return () => (segments[index] = new Uint8Array());
  return (/** @type {number} */ to, /** @type {number} */ from, /** @type {number} */ n) => {
    within(from, n, segments[index].length, "memory");
    within(to, n, holder[0].byteLength, "memory");
    new Uint8Array(holder[0]).set(segments[index].subarray(from, from + n), to);
  };
}

/** @param {import("./common.cjs").Back} back @param {import("./state.cjs").Table} table @returns {Function} */
function tableInstruction({ op, type }, table) {
  const entries = table[inside];
  const { list } = entries;
  /** @param {number} i */
  function get(i) {
    within(i, 1, list.length, "table");
    return entries.get(i);
  }
  /** @param {number} i @param {unknown} value */
  function fill(i, value, n = 1) {
    within(i, n, list.length, "table");
    list.fill(value, i, i + n);
  }
  /** @param {number} i @param {unknown[]} args */
  function call(i, ...args) {
    const f = get(i);
    return typeof f === "function" && hasType(f, type.slice(1)) ? f(...args) : trap("null function or function signature mismatch");
  }
  switch (op) {
    case "call_indirect": return call;
    case "table.get": return get;
    case "table.size": return () => list.length;
    case "table.grow": return (/** @type {unknown} */ value, /** @type {number} */ n) => entries.grow(n >>> 0, value);
    default: return fill; // also table.set
  }
}

module.exports = { within, hasType, memoryInstruction, tableInstruction };

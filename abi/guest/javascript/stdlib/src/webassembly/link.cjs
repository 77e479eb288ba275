// Makes an instance of a lowered module. inner.c in the runtime makes its calls.
const { host } = require("../runtime.cjs");
const { section, LinkError, trap, fits, inside } = require("./common.cjs");
const { PAGE, Memory, Table, Global } = require("./state.cjs");
const { within, hasType, memoryInstruction, tableInstruction } = require("./instructions.cjs");

/**
 * @typedef {import("./common.cjs").About} About
 * @typedef {Record<string, Record<string, unknown>>} Imports
 * @typedef {{function: Function[], table: Table[], memory: Memory[], global: unknown[]}} Parts By their indices.
 */

/** @param {About} about @param {number} global */
const letterOf = (about, global) => about.doors[about.globals[global].get][1];

/** @param {About} about @param {import("./common.cjs").Linked} wanted @param {unknown} v */
function suits(about, { kind, index }, v) {
  const { backs = [], tables = [] } = about;
  switch (kind) {
    case "function": return typeof v === "function" && hasType(v, backs[index].type);
    case "memory": return v instanceof Memory && fits(v.buffer.byteLength / PAGE, v[inside][1], about.memory);
    case "table": return v instanceof Table && v[inside].element === tables[index].element && fits(v.length, v[inside].maximum, tables[index]);
  }
  if (v instanceof Global) return !v[inside].mutable && v[inside].letter === letterOf(about, index);
  return typeof v === (letterOf(about, index) === "I" ? "bigint" : "number");
}

/** @param {About} about @param {Imports} [imports] @returns {Parts} */
function readImports(about, imports) {
  /** @type {Parts} */
  const parts = { function: [], table: [], memory: [], global: [] };
  for (const wanted of about.imports ?? []) {
    const { module = "", name, kind, index } = wanted;
    const from = imports?.[module];
    if (!from || Object(from) !== from) throw new TypeError(`WebAssembly.Instance(): the imports lack the object "${module}"`);
    const value = from[name];
    if (!suits(about, wanted, value)) throw new LinkError(`WebAssembly.Instance(): the import ${module}.${name} is not a suitable ${kind}`);
    Reflect.set(parts[kind], index, value);
  }
  return parts;
}

/** Writes the active segments, and returns the passive ones. @param {import("./common.cjs").Known} known @param {Memory} [to] */
function writeData({ about, number }, to) {
  if (!about.segments) return [];
  const data = section(`data.${number}`);
  const none = new Uint8Array();
  const memory = to ? new Uint8Array(to.buffer) : none;
  let from = 0;
  return about.segments.map(([at, size]) => {
    const part = new Uint8Array(data, from, size);
    from += size;
    if (at < 0) return part.slice();
    within(at, size, memory.length, "memory");
    memory.set(part, at);
    return none;
  });
}

/** A function may return several results as any iterable. @param {Function} f @param {string} type */
function withResultArray(f, type) {
  const count = type.length - type.indexOf(":") - 1;
  if (count < 2) return f;
  return (/** @type {unknown[]} */ ...args) => {
    const results = [...f(...args)];
    if (results.length !== count) throw new TypeError(`WebAssembly: an import returned ${results.length} values instead of ${count}`);
    return results;
  };
}

function uncallable() {
  throw new TypeError("WebAssembly: a script cannot call a function with vectors, over 18 parameters or over 8 results");
}

/** Returns the exports of a new instance. @param {import("./common.cjs").Known} known @param {Imports} [imports] */
function link(known, imports) {
  const { about } = known;
  const { backs = [], tables = [], entries = [] } = about;
  const parts = readImports(about, imports);
  if (about.memory) parts.memory[0] ??= new Memory(about.memory);
  const holder = parts.memory[0]?.[inside];
  /** @type {Function[]} */
  const served = [];
  const instance = [known.number, new ArrayBuffer(8 * about.state), holder, served, backs.map((b) => b.type), trap];

  /** @param {number} n @returns {Function} */
  function door(n, entry = 0) {
    const value = about.doors[n];
    return value ? Object.defineProperty(host.innerFunction(instance, value, n | 0, entry | 0), inside, { value }) : uncallable;
  }

  for (const [n, extent] of tables.entries()) {
    const hasFunctions = extent.element === "anyfunc";
    const isHidden = hasFunctions && about.changed < 0;
    if (!isHidden || backs.some((b) => b.op === "table.size")) parts.table[n] ??= new Table(extent, null);
    if (isHidden || !hasFunctions) continue;
    parts.table[n][inside].link(entries.length, (i) => (entries[i] < 0 ? null : door(entries[i], i)), door(about.changed));
  }
  const segments = writeData(known, parts.memory[0]);
  for (const back of backs) {
    let f = parts.function[served.length];
    if (back.op?.startsWith("memory") || back.op === "data.drop") f = memoryInstruction(back, holder, segments);
    else if (back.op) f = tableInstruction(back, parts.table[back.index]);
    served.push(withResultArray(f, back.type));
  }
  parts.global.forEach((value, n) => door(about.globals[n].set)(value));
  door(about.init)();
  if (about.start >= 0) door(about.start)();
  return exportsOf(about, parts, door);
}

/** @param {About} about @param {Parts} parts @param {(n: number) => Function} door @returns {object} */
function exportsOf(about, parts, door) {
  const all = Object.create(null);
  /** @type {Record<number, Function>} One function may have several names. */
  const functions = {};
  for (const { name, kind, index, door: n } of about.exports ?? []) {
    if (kind === "global" && !(parts.global[index] instanceof Global)) {
      const { get, set, mutable } = about.globals[index];
      parts.global[index] = new Global({ [inside]: { letter: letterOf(about, index), mutable, get: door(get), set: door(set) } });
    }
    all[name] = kind === "function" ? (functions[n] ??= door(n)) : parts[kind][index];
  }
  return Object.freeze(all);
}

module.exports = { link };

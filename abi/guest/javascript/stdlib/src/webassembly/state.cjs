// Memories, tables and globals. They are values of the script, so its image and its limit cover them.
const { host } = require("../runtime.cjs");
const { unsigned, limitsOf, inside } = require("./common.cjs");

/** @typedef {[buffer: ArrayBuffer, maximum: number]} Holder inner.c reads it. */

const PAGE = 65536;
const MAX_PAGES = 32767;
const MAX_ENTRIES = 1e7;

/** Returns the earlier number of pages, or -1. @param {Holder} holder @param {number} pages */
function growMemory(holder, pages) {
  const [old, maximum] = holder;
  const had = old.byteLength / PAGE;
  const buffer = had + pages <= Math.min(maximum, MAX_PAGES) && host.innerMemory(old, (had + pages) * PAGE);
  if (!buffer) return -1;
  holder[0] = buffer;
  return had;
}

class Memory {
  /** @type {Holder} */
  #holder;
  /** @param {import("./common.cjs").Extent} extent */
  constructor(extent) {
    if (extent.shared) throw new TypeError("WebAssembly.Memory(): a handler has no threads, so a memory cannot be shared");
    const [initial, maximum] = limitsOf(extent, MAX_PAGES);
    const buffer = host.innerMemory(undefined, initial * PAGE);
    if (!buffer) throw new RangeError(`WebAssembly.Memory(): could not allocate ${initial / 16} MiB`);
    this.#holder = [buffer, maximum];
  }
  get [inside]() { return this.#holder; }
  get buffer() { return this.#holder[0]; }
  /** @param {number} pages */
  grow(pages) {
    const had = growMemory(this.#holder, unsigned(pages, "the number of pages"));
    if (had < 0) throw new RangeError("WebAssembly.Memory.grow(): Maximum memory size exceeded");
    return had;
  }
}

/** The contents of a Table. */
class Entries {
  /** @type {unknown[]} A function that is undefined has not been made yet. */
  list = [];
  /** @type {{make: (i: number) => unknown, changed: Function, first: number} | undefined} The instance with its own copy. */
  owner;
  /** @param {string} element @param {number} maximum */
  constructor(element, maximum) {
    this.element = element;
    this.maximum = maximum;
  }
  /** @param {number} i */
  get(i) {
    if (this.owner && this.list[i] === undefined) this.list[i] = this.owner.make(i);
    return this.list[i];
  }
  /** @param {number} i @param {unknown} value */
  set(i, value) {
    this.list[i] = value;
    if (this.owner && i < this.owner.first) {
      this.owner.first = i;
      this.owner.changed(i);
    }
  }
  /** Returns the earlier size, or -1. @param {number} n @param {unknown} value */
  grow(n, value) {
    const had = this.list.length;
    if (had + n > Math.min(this.maximum, MAX_ENTRIES)) return -1;
    for (let i = 0; i < n; i++) this.list.push(value);
    return had;
  }
  /**
   * Writes an instance's functions. If the table was empty, the instance may call them directly.
   * @param {number} size @param {(i: number) => unknown} make @param {Function} changed
   */
  link(size, make, changed) {
    if (!this.owner && !this.list.some(Boolean)) {
      this.list.fill(undefined, 0, size);
      this.owner = { make, changed, first: size };
      changed(size);
      return;
    }
    for (let i = 0; i < size; i++) {
      const f = make(i);
      if (f) this.set(i, f);
    }
  }
}

class Table {
  /** @type {Entries} */
  #entries;
  /** @param {import("./common.cjs").Extent} extent @param {unknown} [value] */
  constructor(extent, value) {
    const { element } = extent;
    if (element !== "anyfunc" && element !== "externref") throw new TypeError("WebAssembly.Table(): element must be anyfunc or externref");
    const [initial, maximum] = limitsOf(extent, MAX_ENTRIES);
    this.#entries = new Entries(element, maximum);
    this.grow(initial, value);
  }
  /** @param {unknown} index */
  #index(index) {
    const i = unsigned(index, "an index");
    if (i >= this.length) throw new RangeError(`WebAssembly.Table: invalid index ${i} into a table of size ${this.length}`);
    return i;
  }
  /** Unlike Node, it takes any function. Emscripten would otherwise compile a module around it. @param {unknown} value */
  #entry(value) {
    if (this.#entries.element === "externref") return value;
    if (value != null && typeof value !== "function") throw new TypeError("WebAssembly.Table: an entry must be a function or null");
    return value ?? null;
  }
  get [inside]() { return this.#entries; }
  get length() { return this.#entries.list.length; }
  /** @param {number} i */
  get(i) { return this.#entries.get(this.#index(i)); }
  /** @param {number} i @param {unknown} [value] */
  set(i, value) { this.#entries.set(this.#index(i), this.#entry(value)); }
  /** @param {number} n @param {unknown} [value] */
  grow(n, value) {
    const had = this.#entries.grow(unsigned(n, "the number of entries"), this.#entry(value));
    if (had < 0) throw new RangeError(`WebAssembly.Table.grow(): failed to grow table by ${n}`);
    return had;
  }
}

/** @type {Map<string, [letter: string, cell: () => unknown[] | Int32Array | BigInt64Array | Float32Array | Float64Array]>} */
const valueTypes = new Map();
valueTypes.set("i32", ["i", () => new Int32Array(1)]).set("i64", ["I", () => new BigInt64Array(1)]);
valueTypes.set("f32", ["f", () => new Float32Array(1)]).set("f64", ["F", () => new Float64Array(1)]);
valueTypes.set("externref", ["r", () => []]);

/** @typedef {{letter: string, mutable: boolean, get: Function, set: Function}} Access */

/** @param {{value?: string, mutable?: boolean}} type @param {unknown} first @returns {Access} */
function newCell(type, first) {
  const [letter, make] = valueTypes.get(String(type.value)) ?? [];
  if (!letter || !make) throw new TypeError(`WebAssembly.Global(): value must be one of ${[...valueTypes.keys()]}`);
  const cell = make();
  const set = (/** @type {unknown} */ value) => Reflect.set(cell, 0, value);
  if (first !== undefined) set(first);
  return { letter, mutable: Boolean(type.mutable), get: () => cell[0], set };
}

class Global {
  #access;
  /** @param {{value?: string, mutable?: boolean, [inside]?: Access}} type @param {unknown} [value] */
  constructor(type, value) {
    this.#access = type[inside] ?? newCell(type, value);
  }
  get [inside]() { return this.#access; }
  get value() { return this.#access.get(); }
  set value(value) {
    if (!this.#access.mutable) throw new TypeError("WebAssembly.Global: the global is immutable");
    this.#access.set(value);
  }
  valueOf() { return this.#access.get(); }
}

module.exports = { PAGE, Memory, Table, Global, growMemory };

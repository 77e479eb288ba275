// Streams in the formats gzip, zlib and raw, for node:zlib and CompressionStream. The host does the work.
const { shared } = require("./runtime.cjs");
const { compute, computeNumber, join, nothing } = require("./compute.cjs");

/** @typedef {{level?: number, windowBits?: number, dictionary?: Uint8Array}} Options */
const [NO_FLUSH, FULL_FLUSH, FINISH] = [0, 3, 4];
const WINDOW = 32 << 10;
const BATCH = 512 << 10; // for each batch, the host has to read the window again

const littleEndian = (/** @type {number} */ n) => [n, n >>> 8, n >>> 16, n >>> 24];

class Deflater {
  used = 0;
  /** @type {Uint8Array[]} */
  #waiting = [];
  #sent = 0;
  #begun = false;
  #ended = false;

  /** @param {string} format @param {Options} options */
  constructor(format, { level = -1, windowBits = 15, dictionary = nothing } = {}) {
    this.format = format;
    this.level = level;
    this.windowBits = windowBits;
    this.sum = format === "zlib" ? 1 : 0;
    this.before = format === "gzip" ? nothing : dictionary;
  }

  /** RFC 1950 and RFC 1952. @param {number} level */
  #header(level) {
    if (this.format === "raw") return [];
    if (this.format === "gzip") return [31, 139, 8, 0, 0, 0, 0, 0, level === 9 ? 2 : level < 2 ? 4 : 0, 3];
    const preset = this.before.length ? littleEndian(computeNumber("adler32", [1], this.before)).reverse() : [];
    const effort = level < 2 ? 0 : level < 6 ? 1 : level === 6 ? 2 : 3;
    const head = ((this.windowBits - 8) << 12) | 0x800 | (effort << 6) | (preset.length ? 32 : 0);
    return [head >> 8, head + 31 - (head % 31), ...preset];
  }

  #trailer() {
    if (!this.#ended || this.format === "raw") return [];
    const sum = littleEndian(this.sum);
    return this.format === "gzip" ? [...sum, ...littleEndian(this.used)] : sum.reverse();
  }

  /** @param {Uint8Array} chunk @param {number} flush @returns {Generator<Uint8Array>} */
  *convert(chunk, flush) {
    if (this.#ended && chunk.length) throw new Error("write after the end of the compressed stream");
    if (this.#ended) return;
    this.used += chunk.length;
    const waits = flush === NO_FLUSH && this.used - this.#sent < BATCH;
    this.#waiting.push(waits ? new Uint8Array(chunk) : chunk);
    if (waits) return;
    const data = join(this.#waiting.splice(0));
    const level = this.level < 0 ? 6 : this.level;
    const header = this.#begun ? [] : this.#header(level);
    this.#begun = true;
    this.#ended = flush === FINISH;
    this.#sent = this.used;
    const before = this.before.subarray(-WINDOW);
    const packed = compute("deflate", [level, this.windowBits, Number(this.#ended), before], data);
    if (this.format !== "raw") this.sum = computeNumber(this.format === "gzip" ? "crc32" : "adler32", [this.sum], data);
    this.before = this.#ended || flush === FULL_FLUSH ? nothing : join([before, data.subarray(-WINDOW)]);
    yield join([new Uint8Array(header), new Uint8Array(packed), new Uint8Array(this.#trailer())]);
  }

  close() {
    this.#waiting = [];
  }
}

class Inflater {
  used = 0;
  #id = 0;

  /** @param {string} format @param {Options} options */
  constructor(format, { dictionary = nothing } = {}) {
    this.format = format;
    this.dictionary = dictionary;
  }

  /**
   * Yields pieces of about `enough` bytes. The last chunk may end too early, unless flush is FINISH.
   * @param {Uint8Array} chunk @param {number} flush @returns {Generator<Uint8Array>}
   */
  *convert(chunk, flush, last = false, enough = 64 << 10) {
    if (!this.#id) {
      this.#id = shared.inflaters = (shared.inflaters ?? 0) + 1;
      compute("inflate_open", [this.#id, this.format, this.dictionary]);
    }
    const end = flush === FINISH ? "last" : last ? "cut" : "more";
    for (let size = enough; size >= enough; ) {
      const piece = new Uint8Array(compute("inflate", [this.#id, end, enough], chunk));
      const used = computeNumber("inflate_used", [this.#id]);
      this.used += used;
      chunk = chunk.subarray(used);
      size = piece.length;
      if (size) yield piece;
    }
  }

  close() {
    if (this.#id) compute("inflate_close", [this.#id]);
  }
}

module.exports = { Deflater, Inflater, NO_FLUSH, FINISH };

// CompressionStream and DecompressionStream.
const { shared } = require("../runtime.cjs");
const { view, nothing } = require("../compute.cjs");
const { Deflater, Inflater, NO_FLUSH, FINISH } = require("../flate.cjs");

const formats = new Map([["gzip", "gzip"], ["deflate", "zlib"], ["deflate-raw", "raw"]]);

/** @param {typeof Deflater | typeof Inflater} Coder @param {string} name */
function ends(Coder, name) {
  const format = formats.get(name);
  if (!format) throw new TypeError(`the format ${name} is not available in handlers: use gzip, deflate or deflate-raw`);
  const coder = new Coder(format);
  /** @param {unknown} chunk @param {{enqueue(piece: Uint8Array): void}} controller */
  const transform = (chunk, controller, flush = NO_FLUSH) => {
    try {
      const bytes = typeof chunk === "string" ? new TextEncoder().encode(chunk) : view(chunk, "chunk");
      for (const piece of coder.convert(bytes, flush)) controller.enqueue(piece);
    } catch (cause) {
      coder.close();
      throw new TypeError(/** @type {Error} */ (cause).message, { cause });
    }
    if (flush === FINISH) coder.close();
  };
  const { readable, writable } = new TransformStream({ transform, flush: (out) => transform(nothing, out, FINISH) });
  return { readable, writable };
}

shared.install({
  CompressionStream: class {
    constructor(/** @type {string} */ format) {
      Object.assign(this, ends(Deflater, format));
    }
  },
  DecompressionStream: class {
    constructor(/** @type {string} */ format) {
      Object.assign(this, ends(Inflater, format));
    }
  },
});

// CompressionStream and DecompressionStream.
const { shared } = require("../runtime.cjs");
const { view, nothing } = require("../compute.cjs");
const { Deflater, Inflater, NO_FLUSH, FINISH } = require("../flate.cjs");

const mostUnread = 1 << 20; // bytes; then the writer waits
const formats = new Map([["gzip", "gzip"], ["deflate", "zlib"], ["deflate-raw", "raw"]]);

/** @param {typeof Deflater | typeof Inflater} Coder @param {string} name */
function ends(Coder, name) {
  const format = formats.get(name);
  if (!format) throw new TypeError(`the format ${name} is not available in handlers: use gzip, deflate or deflate-raw`);
  const coder = new Coder(format);
  // A TransformStream would take all the output of a chunk at once, which can be a thousand times its size.
  /** @type {ReadableStreamDefaultController} */
  let output;
  /** @type {WritableStreamDefaultController} */
  let input;
  /** @type {((value?: unknown) => void) | undefined} */
  let wake;
  /** @type {{reason: unknown} | undefined} */
  let stopped;

  /** @param {unknown} reason */
  function stop(reason) {
    if (stopped) return;
    stopped = { reason };
    coder.close();
    output.error(reason);
    input.error(reason);
    wake?.();
  }

  /** @param {unknown} chunk @param {number} flush */
  async function convert(chunk, flush) {
    try {
      const bytes = typeof chunk === "string" ? new TextEncoder().encode(chunk) : view(chunk, "chunk");
      for (const piece of coder.convert(bytes, flush)) {
        output.enqueue(piece);
        while (!stopped && Number(output.desiredSize) <= 0) await new Promise((resolve) => (wake = resolve));
        if (stopped) break;
      }
    } catch (cause) {
      stop(new TypeError(/** @type {Error} */ (cause).message, { cause }));
    }
    if (stopped) throw stopped.reason;
  }

  const readable = new ReadableStream(
    { start: (controller) => void (output = controller), pull: () => wake?.(), cancel: stop },
    { highWaterMark: mostUnread, size: (piece) => piece.length },
  );
  const writable = new WritableStream({
    start: (controller) => void (input = controller),
    write: (chunk) => convert(chunk, NO_FLUSH),
    async close() {
      await convert(nothing, FINISH);
      coder.close();
      output.close();
    },
    abort: stop,
  });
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

// Reads a stream line by line. A handler has no terminal, so there are no questions and no prompts.
const { EventEmitter, on } = require("node:events");
const { StringDecoder } = require("node:string_decoder");

/** @typedef {NodeJS.ReadableStream | {input: NodeJS.ReadableStream, signal?: AbortSignal}} Options */

const mostHeld = 1024; // lines that an iterator has not passed on. With more, the input pauses.

class Interface extends EventEmitter {
  #decoder = new StringDecoder();
  #rest = "";
  #afterReturn = false;
  closed = false;
  constructor(/** @type {Options} */ options) {
    super();
    const { input, signal } = "input" in options ? options : { input: options };
    this.input = input;
    input.on("data", this.#read).on("end", this.#end).on("error", this.#fail).resume();
    signal?.addEventListener("abort", () => this.close());
  }
  #read = (/** @type {Buffer} */ chunk) => {
    const text = this.#decoder.write(chunk);
    const lines = text.slice(this.#afterReturn && text[0] === "\n" ? 1 : 0).split(/\r\n|\n|\r/);
    this.#afterReturn = text.endsWith("\r");
    lines[0] = this.#rest + lines[0];
    this.#rest = lines.pop() ?? "";
    for (const line of lines) this.emit("line", line);
  };
  #end = () => {
    const line = this.#rest + this.#decoder.end();
    if (line) this.emit("line", line);
    this.close();
  };
  #fail = (/** @type {Error} */ error) => this.emit("error", error);
  pause() {
    this.input.pause();
    return this;
  }
  resume() {
    this.input.resume();
    return this;
  }
  close() {
    if (this.closed) return;
    this.closed = true;
    this.input.off("data", this.#read).off("end", this.#end).off("error", this.#fail).pause();
    this.emit("close");
  }
  // It is not a generator itself, because that would miss the lines before the first call of next.
  [Symbol.asyncIterator]() {
    const lines = on(this, "line", { close: ["close"] });
    let held = 0;
    let full = false;
    const count = () => {
      if (++held <= mostHeld) return;
      full = true;
      this.pause();
    };
    const release = () => {
      if (full && !this.closed) this.resume();
      full = false;
    };
    const stop = () => this.off("line", count);
    this.on("line", count);
    return (async function* () {
      try {
        for await (const [line] of lines) {
          yield line;
          if (--held === 0) release();
        }
      } finally {
        stop();
        release();
      }
    })();
  }
}

module.exports = { Interface, createInterface: (/** @type {Options} */ options) => new Interface(options) };

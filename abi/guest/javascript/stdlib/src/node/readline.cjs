// Reads a stream line by line. A handler has no terminal, so there are no questions and no prompts.
const { EventEmitter } = require("node:events");
const { StringDecoder } = require("node:string_decoder");

/** @typedef {NodeJS.ReadableStream | {input: NodeJS.ReadableStream, signal?: AbortSignal}} Options */

const mostHeld = 1024; // lines that an iterator has not passed on. With more, the input pauses.

/** The iterator of an Interface. A generator would need several promises for each line. */
class Lines {
  #source;
  /** @type {string[]} */
  #held = [];
  #taken = 0; // of #held
  #paused = false;
  #ended = false;
  /** @type {unknown[]} what to throw after the last line */
  #errors = [];
  /** @type {(() => void)[]} the calls of next that wait */
  #waiting = [];
  constructor(/** @type {Interface} */ source) {
    this.#source = source.on("line", this.#add).on("close", this.#end).on("error", this.#fail);
  }
  #add = (/** @type {string} */ line) => {
    if (this.#held.push(line) === mostHeld) {
      this.#paused = true;
      this.#source.pause();
    }
    if (this.#waiting.length) this.#waiting.shift()?.();
  };
  #end = () => {
    this.#ended = true;
    this.#source.off("line", this.#add).off("close", this.#end).off("error", this.#fail);
    for (const answer of this.#waiting.splice(0)) answer();
  };
  #fail = (/** @type {unknown} */ error) => {
    this.#errors.push(error);
    this.#end();
  };
  #empty() {
    this.#held = [];
    this.#taken = 0;
    if (this.#paused && !this.#source.closed) this.#source.resume();
    this.#paused = false;
  }
  /** @returns {Promise<IteratorResult<string>>} */
  next() {
    if (this.#taken < this.#held.length) return Promise.resolve({ value: this.#held[this.#taken++], done: false });
    this.#empty();
    if (this.#held.length) return this.next(); // the input has answered at once
    if (this.#errors.length) return Promise.reject(this.#errors.pop());
    if (this.#ended) return Promise.resolve({ value: undefined, done: true });
    return new Promise((resolve) => this.#waiting.push(() => resolve(this.next())));
  }
  return() {
    this.#errors = [];
    this.#empty();
    this.#end();
    return this.next();
  }
  async throw(/** @type {unknown} */ error) {
    await this.return();
    throw error;
  }
  [Symbol.asyncIterator]() {
    return this;
  }
}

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
    const fresh = text.slice(this.#afterReturn && text[0] === "\n" ? 1 : 0);
    const lines = fresh.replaceAll("\r\n", "\n").replaceAll("\r", "\n").split("\n"); // faster than a pattern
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
  [Symbol.asyncIterator]() {
    return new Lines(this);
  }
}

module.exports = { Interface, createInterface: (/** @type {Options} */ options) => new Interface(options) };

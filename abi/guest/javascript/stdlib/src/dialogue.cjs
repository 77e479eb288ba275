// Follows the bytes of a connection, to tell an idle one from one whose server owes an answer. A client reads all the
// time, so its calls do not show that. The end of a run needs to know it.
const { host } = require("./runtime.cjs");

/**
 * @typedef {object} Protocol
 * @property {(bytes: Uint8Array) => boolean} wrote Returns false if it can no longer follow.
 * @property {(bytes: Uint8Array) => void} read
 * @property {boolean} owed
 */

const newline = 10;
const text = (/** @type {Uint8Array} */ bytes, /** @type {number} */ size) => String(host.text(bytes.subarray(0, size)));

/** Counts the values in one direction of Redis's protocol. */
class RedisValues {
  #missing = 0; // parts of the current value that have not begun
  #skip = 0; // bytes of a string
  #type = ""; // of the current line
  #number = 0;

  /** @param {Uint8Array} bytes @returns {number} how many values end in them */
  count(bytes) {
    let values = 0;
    for (let at = 0; at < bytes.length; ) {
      if (this.#skip) {
        const size = Math.min(this.#skip, bytes.length - at);
        this.#skip -= size;
        at += size;
      } else {
        at = this.#line(bytes, at);
      }
      if (!this.#type && !this.#skip && !this.#missing) values++;
    }
    return values;
  }

  /** @param {Uint8Array} bytes @param {number} at @returns {number} where it has stopped */
  #line(bytes, at) {
    const type = (this.#type ||= String.fromCharCode(bytes[at++]));
    let n = this.#number;
    for (; at < bytes.length && bytes[at] !== newline; at++) {
      if (bytes[at] !== 13) n = 10 * n + bytes[at] - 48; // negative after a minus sign
    }
    this.#number = n;
    if (at === bytes.length) return at;
    this.#type = "";
    this.#number = 0;
    if (this.#missing) this.#missing--;
    if (n < 0) return at + 1;
    if ("$=!".includes(type)) this.#skip = n + 2;
    else if ("*~>".includes(type)) this.#missing += n;
    else if (type === "%") this.#missing += 2 * n;
    else if (type === "|") this.#missing += 2 * n + 1;
    return at + 1;
  }
}

class Redis {
  #commands = new RedisValues();
  #replies = new RedisValues();
  #open = 0;
  #last = "";

  /** @param {Uint8Array} bytes */
  wrote(bytes) {
    this.#open += this.#commands.count(bytes);
    this.#last = text(bytes, 32).toLowerCase();
    return !this.#last.includes("client\r\n$5\r\nreply");
  }
  /** A subscriber gets more than it has asked for. @param {Uint8Array} bytes */
  read(bytes) {
    this.#open = Math.max(0, this.#open - this.#replies.count(bytes));
  }
  /** A command that blocks may never get an answer. */
  get owed() {
    return this.#open > 1 || (this.#open === 1 && !/^\*\d+\r\n\$\d+\r\n(b[lrz]|xread)/.test(this.#last));
  }
}

class SMTP {
  owed = true;
  #line = "";

  wrote() {
    this.owed = true;
    return true;
  }
  /** @param {Uint8Array} bytes */
  read(bytes) {
    const lines = (this.#line + host.text(bytes)).split("\n");
    this.#line = (lines.pop() ?? "").slice(0, 4);
    this.owed = this.#line !== "" || lines.at(-1)?.[3] === "-";
  }
}

class MySQL {
  owed = true;
  #greeted = false;
  /** @type {number[]} the first bytes of the current packet: length, number, kind, and the status of a short one */
  #head = [];
  #at = 0; // in that packet

  /** @param {Uint8Array} bytes */
  wrote(bytes) {
    const closesStatement = bytes.length % 9 === 0 && bytes.at(-9) === 5 && bytes[4] === 0x19; // it has no answer
    const compresses = !this.#greeted && (bytes[4] & 0x20) !== 0;
    this.#greeted = true;
    this.owed ||= !closesStatement;
    return !compresses;
  }
  /** @param {Uint8Array} bytes */
  read(bytes) {
    const head = this.#head;
    for (let at = 0; at < bytes.length; ) {
      if (this.#at === 0) head.length = 0;
      const size = head.length < 3 ? Infinity : 4 + head[0] + (head[1] << 8) + (head[2] << 16);
      const step = head.length < 8 ? 1 : Math.min(size - this.#at, bytes.length - at);
      if (head.length < 8) head.push(bytes[at]);
      at += step;
      this.#at = (this.#at + step) % size;
    }
    const [, , , , kind, rows, id, status] = head;
    const moreResults = kind !== 0xff && rows < 0xfb && id < 0xfb && (status & 8) !== 0;
    this.owed = this.#at > 0 || (this.#greeted && (![0, 0xfe, 0xff].includes(kind) || moreResults));
  }
}

/** @param {Uint8Array} bytes the first of a server that speaks first @returns {Protocol | undefined} */
function greetingOf(bytes) {
  if (/^220[ -]/.test(text(bytes, 4))) return new SMTP();
  return bytes[0] === bytes.length - 4 && bytes[3] === 0 && bytes[4] === 10 ? new MySQL() : undefined;
}

class Dialogue {
  /** @type {"nobody" | "client" | "server"} who has spoken last */
  last = "nobody";
  /** @type {Protocol | undefined} */
  #protocol;

  /** @param {Uint8Array} bytes */
  wrote(bytes) {
    if (this.last === "nobody" && /^\*\d+\r\n\$/.test(text(bytes, 16))) this.#protocol = new Redis();
    if (!this.#protocol?.wrote(bytes)) this.#protocol = undefined;
    this.last = "client";
  }
  /** @param {Uint8Array} bytes */
  read(bytes) {
    if (this.last === "nobody") this.#protocol = greetingOf(bytes);
    this.#protocol?.read(bytes);
    this.last = "server";
  }
  /** Whether the server owes an answer, or undefined if the protocol is unknown. */
  get owed() {
    return this.#protocol?.owed;
  }
}

module.exports = { Dialogue };

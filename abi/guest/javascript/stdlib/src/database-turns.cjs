// With transaction = true, all connections of a run share one of the server. So one waits here while another has an open
// transaction. If it sends anyway, the host decides whether that is safe.

/**
 * @typedef {object} Runtime
 * @property {(call: () => void) => void} askTurn
 * @property {{worker?: {tellSide(): void}}} shared
 * @property {{callStart(name: string, target: string, body: Uint8Array, ms: number): number,
 *   callWait(id: number): ArrayBuffer | number}} host
 */
/** @type {Runtime} */
const { askTurn, host, shared } = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];

const headSize = 256; // of the bytes that the host looks at
// If no connection has sent for this many milliseconds, the open transaction probably awaits the one that waits for it.
const patience = 5000;
const quietYields = 3; // in a row show that no other connection has anything to send
const mostYields = 1000;

/** @type {Set<() => void>} */
const waiting = new Set();
let connections = 0;
let sent = 0;

class Turns {
  #target;
  #retry;
  #yields = 0;
  #quiet = 0;
  #seen = 0;
  #overdue = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;

  /** @param {string} target @param {() => void} retry Is called when a connection that waits should ask again. */
  constructor(target, retry) {
    this.#target = target;
    this.#retry = retry;
    connections++;
  }

  /** If it returns false, the caller sends. @param {Uint8Array} bytes @param {number} size @returns {boolean} */
  mustWait(bytes, size) {
    if (connections === 1) return false;
    const answer = this.#overdue ? "" : this.#ask(bytes.subarray(0, Math.min(size, headSize)));
    if (answer === "wait") return this.#wait();
    if (answer === "yield" && this.#yield()) return true;
    this.sends();
    return false;
  }

  /** Lets the others ask again after this turn. @returns {void} */
  sends() {
    clearTimeout(this.#timer);
    waiting.delete(this.#retry);
    this.#overdue = false;
    this.#yields = 0;
    sent++;
    for (const retry of waiting) askTurn(retry);
    waiting.clear();
  }

  /** @param {Uint8Array} head @returns {string} */
  #ask(head) {
    shared.worker?.tellSide();
    const id = host.callStart("sql_turn", this.#target, head, 0);
    const answer = id < 0 ? id : host.callWait(id);
    // An older host lacks the call. The send reports every other error.
    return typeof answer === "number" ? "" : String.fromCharCode(...new Uint8Array(answer));
  }

  /** @returns {true} */
  #wait() {
    waiting.add(this.#retry);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      if (!waiting.has(this.#retry)) return; // it is about to ask again
      this.#overdue = true;
      this.#retry();
    }, patience);
    return true;
  }

  /** @returns {boolean} */
  #yield() {
    this.#quiet = this.#seen === sent ? this.#quiet + 1 : 0;
    this.#seen = sent;
    if (this.#quiet >= quietYields || ++this.#yields > mostYields) return false;
    askTurn(this.#retry);
    return true;
  }
}

module.exports = { Turns };

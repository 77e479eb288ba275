// The transport of a Socket that is connected to the host's database. The host answers each call at once and sends
// nothing unasked, so there is nothing to poll. A large answer comes in parts, as fast as the socket is read.
const { Buffer } = require("node:buffer");
const { Speaker } = require("./speaker.cjs");
const { Turns } = require("./database-turns.cjs");
const { withoutTLS } = require("./tls.cjs");

/**
 * @typedef {object} Runtime
 * @property {(database: string, doing: string) => (bytes: Uint8Array, time?: number) => ArrayBuffer} connectDatabase
 * @property {(call: () => void) => void} askTurn
 * @property {(call: () => void) => void} dropTurn
 */
/** @type {Runtime} */
const { connectDatabase, askTurn, dropTurn } = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];

const terminate = Uint8Array.of(0x58, 0, 0, 0, 4);
const cancelRequest = 80877102;
const sslRequest = 80877103;
const inParts = 1; // as the time of a call
const moreFollows = 0x2b; // begins each part but the last
const usualSize = 1024; // of the bytes that wait for a turn
const mostWaiting = 64 << 10; // from here on, a writer has to wait
const absurdLength = 1 << 29; // text of another protocol reads as this, or more

/**
 * Returns where the complete messages in bytes end, and whether one of them ends the connection.
 * @param {Buffer} bytes @param {number} size @returns {{end: number, last: boolean}}
 */
function completeMessages(bytes, size) {
  let end = 0;
  while (end + terminate.length <= size) {
    const type = bytes[end]; // 0 for a packet before the session, which begins with its length
    const start = type ? end + 1 : end;
    const length = bytes.readInt32BE(start);
    if (length < (type ? 4 : 8) || length >= absurdLength) return { end: size, last: false }; // the host names the cause
    if (start + length > size) break;
    const request = type ? 0 : bytes.readInt32BE(start + 4);
    // The host would answer "no TLS here", and the driver would blame the server.
    if (request === sslRequest) throw withoutTLS("TLS");
    end = start + length;
    if (type === terminate[0] || request === cancelRequest) return { end, last: true };
  }
  return { end, last: false };
}

/** @implements {Transport} @typedef {import("./socket.cjs").Transport} Transport */
class DatabaseTransport {
  #send;
  #peer;
  #turns;
  #speaker = new Speaker();
  /** @type {"connecting" | "connected" | "session" | "closed"} A session begins with the startup packet. */
  #state = "connecting";
  #waiting = Buffer.allocUnsafe(usualSize);
  #size = 0;
  /** @type {(() => void) | undefined} */
  #blocked;
  #more = false; // the host has another part
  joinsWrites = true;

  /** @param {string} host @param {number} port @param {import("./socket.cjs").Peer} peer */
  constructor(host, port, peer) {
    this.#send = connectDatabase(host, `connect to ${host}:${port}`);
    this.#peer = peer;
    this.#turns = new Turns(Reflect.get(this.#send, "target"), this.#turn);
    askTurn(this.#turn);
  }

  /** @param {Uint8Array} bytes @param {() => void} done @returns {void} */
  write(bytes, done) {
    if (this.#state === "closed") {
      this.#peer.failed(Object.assign(new Error("write after the database closed the connection"), { code: "EPIPE" }));
      return done();
    }
    this.#speaker.speaks();
    const size = this.#size + bytes.length;
    if (size > this.#waiting.length) {
      this.#waiting = Buffer.concat([this.#waiting], Math.max(size, 2 * this.#waiting.length));
    }
    this.#waiting.set(bytes, this.#size);
    this.#size = size;
    askTurn(this.#turn);
    if (size < mostWaiting) done();
    else this.#blocked = done;
  }

  /** @returns {void} */
  resume() {
    if (this.#more) askTurn(this.#pull);
  }

  /** @returns {void} */
  end() {
    const answer = this.close();
    if (answer?.length) this.#peer.received(answer);
    this.#peer.ended();
  }

  /** Sends what was written. Terminate makes the host roll back an open transaction. @returns {Buffer | undefined} */
  close() {
    this.#turns.sends();
    dropTurn(this.#turn);
    dropTurn(this.#pull);
    try {
      const answer = this.#size > 0 && this.#state !== "closed" ? this.#exchange(0) : undefined;
      if (this.#state === "session") this.#send(terminate);
      return answer;
    } finally {
      this.#state = "closed";
      this.#more = false;
      this.#unblock();
    }
  }

  /** @returns {void} */
  #unblock() {
    const blocked = this.#blocked;
    this.#blocked = undefined;
    blocked?.();
  }

  #turn = this.#speaker.follow(() => {
    if (this.#state === "session" && this.#turns.mustWait(this.#waiting, this.#size)) return;
    const connecting = this.#state === "connecting";
    /** @type {Buffer | undefined} */
    let answer;
    try {
      answer = connecting ? this.#connect() : this.#exchange(inParts);
    } catch (e) {
      this.#state = "closed";
      return this.#peer.failed(/** @type {Error} */ (e));
    }
    if (connecting) return this.#peer.connected();
    const ended = this.#state === "closed";
    if (answer?.length && this.#peer.received(answer)) this.resume();
    if (ended) this.#peer.ended();
    this.#unblock(); // last, because the writer may go on to end the connection
  });

  #pull = this.#speaker.follow(() => {
    if (this.#more && this.#peer.received(this.#ask(new Uint8Array(0), inParts))) this.resume();
  });

  /** Returns the answer to bytes, or its next part. @param {Uint8Array} bytes @param {number} time @returns {Buffer} */
  #ask(bytes, time) {
    const answer = Buffer.from(this.#send(bytes, time));
    this.#more = answer[0] === moreFollows;
    return this.#more ? answer.subarray(1) : answer;
  }

  /** Asks the host whether it has this database. A client of another protocol may never write. @returns {undefined} */
  #connect() {
    this.#send(new Uint8Array(0));
    this.#state = "connected";
  }

  /**
   * Sends the complete messages, and returns the answer. The rest waits, so that Terminate can follow at any time.
   * @param {number} time @returns {Buffer | undefined}
   */
  #exchange(time) {
    const waiting = this.#waiting;
    const { end, last } = completeMessages(waiting, this.#size);
    if (end === 0) return undefined;
    const answer = this.#ask(new Uint8Array(waiting.buffer, 0, end), time);
    this.#state = last ? "closed" : "session";
    this.#size -= end;
    if (waiting.length > 2 * mostWaiting) this.#waiting = Buffer.allocUnsafe(Math.max(usualSize, this.#size));
    if (this.#size > 0) this.#waiting.set(waiting.subarray(end, end + this.#size));
    return answer;
  }
}

/** @param {string} name @returns {boolean} */
function isDatabase(name) {
  try {
    connectDatabase(name, "connect")(terminate);
    return true;
  } catch {
    return false; // the host refuses every other name
  }
}

module.exports = { DatabaseTransport, isDatabase };

// The transport of a Socket that is connected to a server in tcp.allow. The host has the real socket, and does the TLS.
const { Buffer } = require("node:buffer");
const { nextTick } = require("node:process");
const { Speaker } = require("./speaker.cjs");
const { Dialogue } = require("./dialogue.cjs");

const { host, shared } = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];

const maxPiece = 64 << 10; // of one write
let connections = 0;

// How many ms the end of a run waits for a server whose protocol may have no answers, or one that has answered before.
const shortPatience = 1000;
const longPatience = 5000;
// The servers of these ports and packages speak first.
const greeted = [25, 465, 587, 3306, "mariadb", "mysql", "mysql2", "nodemailer"];
// These packages have a promise for each command that waits for the connection.
const promising = ["@redis/client", "ioredis", "iovalkey"];

/**
 * Begins a call. Its name is not written out, or `guesthand inspect` would say that every socket needs tcp.
 * @param {string} verb @param {string} target @param {Uint8Array | string} body @returns {number}
 */
const begin = (verb, target, body) => host.callStart(`tcp_${verb}`, target, body, 0);

/** Makes a call that never waits. @param {string} verb @param {string} target @returns {string} "" if it is refused */
function ask(verb, target, body = "") {
  const id = begin(verb, target, body);
  const answer = id < 0 ? id : host.callWait(id);
  return typeof answer === "number" ? "" : host.text(answer);
}

/** @param {string} name @param {number} port @returns {boolean} */
const isListed = (name, port) => ask("allowed", name).includes(`:${port}\n`);

/** @implements {Transport} @typedef {import("./socket.cjs").Transport} Transport */
class TCPTransport {
  #name;
  #port;
  #target;
  #peer;
  /** @type {Map<string, number>} The ids of the calls that are on their way, by their verbs. */
  #calls = new Map();
  #readable = false; // it is connected, has no handshake under way, and has not ended
  #closed = false;
  /** @type {((error?: Error) => void) | undefined} */
  #written;
  #handed = 0; // the bytes of the current write that the host has
  #origin;
  #address;
  #dialogue = new Dialogue();
  #speaker = new Speaker();
  #heard = false; // bytes have arrived
  #late = false; // it has connected or written after the handler had returned
  /** Tells the runtime whether a run may end during a read. */
  #reading = this.#claim("an answer from", (unawaited) => this.#patience(unawaited));
  #writing = this.#claim("a write to", () => Infinity);
  #connecting = this.#claim("a connection to", (unawaited) => (this.#isUnused(unawaited) ? 0 : Infinity));

  /**
   * @param {string} name @param {number} port @param {import("./socket.cjs").Peer} peer
   * @param {string} [serverName] If there is one, the connection begins with TLS. "" means name.
   */
  constructor(name, port, peer, serverName) {
    this.#name = name;
    this.#port = port;
    this.#address = `${name.includes(":") ? `[${name}]` : name}:${port}`;
    this.#target = `${this.#address}/${++connections}`;
    this.#origin = peer.origin;
    this.#peer = peer;
    this.#call("connect", "", () => (serverName === undefined ? this.#ready() : this.startTLS(serverName, peer)));
  }

  /**
   * @param {string} what @param {(unawaited: () => boolean) => number} patience
   * @returns {{patience: Function, describe(): string, since?: number}}
   */
  #claim(what, patience) {
    return { patience, describe: () => `${what} ${this.#address}, begun at ${this.#origin}` };
  }

  /** @param {() => boolean} unawaited @returns {boolean} */
  #isUnused(unawaited) {
    return promising.includes(this.#origin?.package ?? "") && !unawaited();
  }

  /** @param {() => boolean} unawaited @returns {number} */
  #patience(unawaited) {
    const { owed, last } = this.#dialogue;
    if (!this.#peer.listens()) return 0;
    if (owed !== undefined) return owed ? Infinity : 0;
    if (last === "client") return this.#heard && this.#late ? longPatience : shortPatience;
    if (last === "server") return this.#late && unawaited() ? shortPatience : 0; // the answer may have more pieces
    if (greeted.includes(this.#port) || greeted.includes(this.#origin?.package ?? "")) return Infinity;
    return this.#late ? shortPatience : 0;
  }

  /** Notes that it is the server's turn. @returns {void} */
  #expect() {
    this.#late = Boolean(shared.loop.ending);
    this.#reading.since = undefined;
  }

  /**
   * @param {string} verb @param {Uint8Array | string} body @param {(answer: ArrayBuffer) => void} then
   * @returns {void}
   */
  #call(verb, body, then) {
    const id = begin(verb, this.#target, body);
    if (id < 0) return this.#fail(verb);
    this.#calls.set(verb, id);
    const answered = this.#speaker.follow(() => {
      this.#calls.delete(verb);
      const answer = host.callWait(id);
      if (typeof answer === "number") this.#fail(verb);
      else then(answer);
    });
    const connects = verb === "connect" || verb === "tls";
    shared.loop.watch(id, answered, connects ? this.#connecting : verb === "read" ? this.#reading : this.#writing);
  }

  /** @param {string} verb @returns {void} */
  #cancel(verb) {
    const id = this.#calls.get(verb);
    if (!this.#calls.delete(verb)) return;
    shared.loop.unwatch(id);
    host.httpCancel(id);
  }

  /** @param {string} syscall @returns {void} */
  #fail(syscall) {
    const [code, ...words] = (ask("error", this.#target) || "ENOSYS this host has no tcp; a newer one may").split(" ");
    const error = Object.assign(new Error(words.join(" ")), { code, syscall, address: this.#name, port: this.#port });
    this.#readable = false;
    if (shared.loop.ending || this.#peer.confirms()) ask("unseen", this.#target, this.#hasUnsent() ? "unsent" : "");
    shared.finish.unreachable.set(this.#address, error);
    const report = this.#speaker.follow(() => this.#closed || this.#peer.failed(error));
    // Libraries add their listeners some promises after connect has returned.
    if (syscall === "connect") shared.loop.askTurn(report);
    else nextTick(report);
  }

  /** Reports whether bytes wait that the host has not got. @returns {boolean} */
  #hasUnsent() {
    return Boolean(this.#written) && this.#peer.unwritten() > this.#handed;
  }

  /** @returns {void} */
  #ready() {
    this.#readable = true;
    this.#expect();
    this.#peer.connected();
    this.resume();
  }

  /** @param {string} serverName @param {import("./socket.cjs").Peer} peer @returns {void} */
  startTLS(serverName, peer) {
    this.#peer = peer;
    this.#readable = false;
    this.#cancel("read");
    this.#call("tls", serverName, () => this.#ready());
  }

  /** @returns {void} */
  resume() {
    if (this.#readable && !this.#calls.has("read")) this.#call("read", "", this.#received);
  }

  #received = (/** @type {ArrayBuffer} */ bytes) => {
    if (bytes.byteLength === 0) {
      this.#readable = false;
      if (this.#dialogue.owed) shared.finish.unreachable.set(this.#address, new Error("the server closed the connection"));
      return this.#peer.ended();
    }
    if (!this.#heard) shared.finish.unreachable.delete(this.#address);
    this.#heard = true;
    this.#dialogue.read(new Uint8Array(bytes));
    if (this.#peer.received(Buffer.from(bytes))) this.resume();
  };

  /** @param {Uint8Array} bytes @param {(error?: Error) => void} done @returns {void} */
  write(bytes, done) {
    if (bytes.length === 0) return done();
    this.#speaker.speaks();
    this.#dialogue.wrote(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length));
    this.#expect();
    this.#handed = 0;
    this.#send(bytes, done);
  }

  /** @param {Uint8Array} bytes @param {(error?: Error) => void} done @returns {void} */
  #send(bytes, done) {
    const more = bytes.length > maxPiece;
    this.#written = done;
    this.#handed += Math.min(bytes.length, maxPiece);
    this.#call("write", more ? bytes.subarray(0, maxPiece) : bytes, () => {
      this.#written = undefined;
      if (more) this.#send(bytes.subarray(maxPiece), done);
      else done();
    });
  }

  /** @returns {void} */
  end() {
    this.#call("shutdown", "", () => {});
  }

  /** @param {Error | null} [error] @returns {void} */
  close(error) {
    this.#readable = false;
    this.#closed = true;
    // Node gives the system more bytes at once, so code that destroys a socket after its writes works there.
    if (!error && this.#hasUnsent()) {
      shared.finish.writeFailed(`a socket to ${this.#address} was destroyed before its bytes were sent; call end instead`);
    }
    for (const verb of this.#calls.keys()) this.#cancel(verb);
    ask("close", this.#target);
    this.#written?.(error ?? Object.assign(new Error("the socket was closed during a write"), { code: "ECANCELED" }));
  }
}

module.exports = { TCPTransport, isListed };

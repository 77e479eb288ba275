// Node's net.Socket. It knows nothing of how its bytes travel: that is the job of a transport.
const { Duplex } = require("node:stream");
const { nextTick } = require("node:process");
const { Buffer } = require("node:buffer");
const { route } = require("./route.cjs");
const { shared } = require("./runtime.cjs");
const { withoutTLS } = require("./tls.cjs");

/**
 * @typedef {object} Transport It begins to connect when it is made. end and close may throw.
 * @property {(bytes: Uint8Array, done: () => void) => void} write Calls done when it wants more, and has copied the bytes.
 * @property {() => void} end Nothing more will be written.
 * @property {(error?: Error | null) => unknown} close Nothing more will be written or read.
 * @property {() => void} [resume] The socket wants bytes again. Without it, the transport delivers unasked.
 * @property {boolean} [joinsWrites] It collects small writes itself.
 * @property {(serverName: string, peer: Peer) => void} [startTLS] It goes on with another peer, which gets connected.
 *
 * @typedef {object} Peer What a transport tells its socket.
 * @property {() => void} connected
 * @property {(bytes: Buffer) => boolean} received Returns whether the socket wants more.
 * @property {() => void} ended
 * @property {(error: Error) => void} failed
 * @property {() => boolean} listens Reports whether the script looks at what arrives.
 * @property {() => number} unwritten Returns how many bytes wait, with all of the current write. It is 0 after a timeout.
 * @property {() => boolean} confirms Reports whether a callback of write or end is due. Few of them look for an error.
 * @property {{package: string}} [origin] Where the script has connected.
 *
 * @typedef {{buffer: Uint8Array | (() => Uint8Array), callback(size: number, buffer: Uint8Array): unknown}} OnRead
 * @typedef {{family?: number, lookup?: import("node:net").LookupFunction}} Lookup
 * @typedef {{host?: string, port?: number | string, path?: string, timeout?: number, onread?: OnRead} & Lookup} Options
 * @typedef {(error?: Error | null) => void} Done
 */

/** @param {string} code @param {string} text @returns {Error} */
const coded = (code, text) => Object.assign(new Error(text), { code });

/** Returns the options for all forms of connect's arguments. @param {unknown[]} args @returns {Options} */
function optionsOf([first, second]) {
  if (typeof first === "object" && first !== null) return first;
  if (typeof first === "string" && Number.isNaN(Number(first))) return { path: first };
  return { port: Number(first), host: typeof second === "string" ? second : undefined };
}

class Socket extends Duplex {
  connecting = false;
  bytesRead = 0;
  bytesWritten = 0;
  /** @type {Transport | undefined} */
  #transport;
  /** @type {(() => void) | undefined} A write or the end, which waits for the connection. */
  #early;
  /** @type {NodeJS.Timeout | undefined} */
  #idle;
  /** @type {OnRead | undefined} It gets the bytes instead of the listeners of "data". */
  #onread;
  /** @type {(Buffer | null)[]} What onread has not got yet. null is the end. */
  #unread = [];
  #paused = false;
  /** @type {string | undefined} Only a socket with TLS has one. "" means its host. */
  #serverName;
  #connects = 0;
  #timedOut = false;
  #callsBack = false; // write or end has got a callback

  static optionsOf = optionsOf;

  /**
   * Gives a new socket TLS, for node:tls. If there is a plain socket, the new one takes over its connection.
   * @param {Socket} socket @param {string} serverName @param {unknown} plain @returns {void}
   */
  static secure(socket, serverName, plain) {
    socket.#serverName = serverName;
    if (!plain) return;
    if (!(plain instanceof Socket)) throw new TypeError("the host does the TLS, so it needs a socket of node:net");
    Object.assign(socket, { connecting: true, remoteAddress: plain.remoteAddress, remotePort: plain.remotePort });
    socket.once("close", () => plain.destroy());
    plain.on("error", (error) => socket.destroy(error)).once("close", () => socket.destroy());
    // TLS begins after all that was written.
    plain.write(Buffer.alloc(0), (/** @type {Error | null | undefined} */ error) => {
      const transport = plain.#transport;
      if (error || socket.destroyed || !transport?.startTLS) {
        return void socket.destroy(plain.errored ?? error ?? withoutTLS("TLS"));
      }
      plain.#transport = undefined;
      plain.setTimeout(0);
      socket.#use(transport);
      transport.startTLS(serverName, socket.#peer());
    });
  }

  /** @param {Options & {allowHalfOpen?: boolean, signal?: AbortSignal}} [options] */
  constructor(options) {
    super({ allowHalfOpen: options?.allowHalfOpen ?? false, signal: options?.signal, emitClose: false });
    this.#onread = options?.onread;
  }

  /** @param {unknown[]} args @returns {this} */
  connect(...args) {
    const { host, port, path, family, lookup } = optionsOf(args);
    if (shared.probing) return Object.assign(this, { probed: { host, lookup } }); // see agent-check.cjs
    const listener = args[args.length - 1];
    if (!path && !(Number(port) >= 0 && Number(port) < 65536)) {
      throw coded("ERR_SOCKET_BAD_PORT", `the port must be 0 to 65535, and is ${port}`);
    }
    if (this.destroyed) this.#revive();
    if (this.#transport) throw coded("EISCONN", "the socket is already connected");
    if (typeof listener === "function") this.once("connect", /** @type {() => void} */ (listener));
    this.connecting = true;
    if (path) {
      const text = `connect to ${path}: a handler has no Unix sockets; use a host and a port`;
      const error = require("./absent.js").report(coded("ENOENT", text));
      nextTick(() => this.destroy(error));
      return this;
    }
    this.remoteAddress = host || "localhost";
    this.remotePort = Number(port);
    const { remoteAddress, remotePort } = this;
    const peer = { ...this.#peer(), origin: shared.origin() };
    const number = ++this.#connects;
    const wanted = () => this.connecting && !this.#transport && number === this.#connects;
    route(remoteAddress, remotePort, this.#serverName !== undefined, (Transport) => {
      if (!wanted()) return; // it was closed before the first message
      const open = () => this.#use(new Transport(remoteAddress, remotePort, peer, this.#serverName));
      if (!lookup || /:|^[\d.]+$/.test(remoteAddress)) return open();
      // The caller's lookup may refuse the server. The host still connects by the name, which its grant lists.
      lookup(remoteAddress, { family, all: !family }, (error) => {
        if (!wanted()) return;
        if (error) this.destroy(error);
        else open();
      });
    });
    return this;
  }

  /** @param {Transport} transport @returns {void} */
  #use(transport) {
    this.#transport = transport;
    if (transport.joinsWrites) return;
    this._writev = (/** @type {{chunk: Buffer}[]} */ writes, /** @type {Done} */ done) =>
      this._write(Buffer.concat(writes.map(({ chunk }) => chunk)), "buffer", done);
  }

  /** @returns {Peer} */
  #peer() {
    return {
      connected: () => this.#connected(),
      received: (bytes) => this.#received(bytes),
      ended: () => this.#received(null),
      unwritten: () => (this.#timedOut ? 0 : this.writableLength),
      confirms: () => this.#callsBack && this.writableLength > 0,
      failed: (error) => this.destroy(error),
      listens: () => Boolean(this.#onread) || this.listenerCount("data") + this.listenerCount("readable") > 0,
    };
  }

  /** Node lets a closed socket connect again. @returns {void} */
  #revive() {
    Reflect.get(Duplex.prototype, "_undestroy").call(this);
    this.#unread = [];
  }

  /** @returns {void} */
  #connected() {
    const early = this.#early;
    this.#early = undefined;
    this.connecting = false;
    this.#idle?.refresh();
    early?.();
    this.emit("connect");
    this.emit("ready");
  }

  /** @param {Buffer | null} bytes @returns {boolean} */
  #received(bytes) {
    if (this.destroyed) return false;
    this.bytesRead += bytes?.length ?? 0;
    this.#idle?.refresh();
    if (!this.#onread) return this.#push(bytes);
    this.#unread.push(bytes);
    this.#offer();
    return !this.#paused;
  }

  /** @param {Buffer | null} bytes @returns {boolean} */
  #push(bytes) {
    const more = this.push(bytes);
    if (bytes === null) this.read(0); // the socket ends even if nothing reads from it
    return more;
  }

  /** Passes bytes to onread until it pauses. @returns {void} */
  #offer() {
    while (this.#onread && this.#unread.length > 0 && !this.#paused && !this.destroyed) {
      const bytes = this.#unread.shift();
      if (!bytes) return void this.#push(null);
      const buffer = typeof this.#onread.buffer === "function" ? this.#onread.buffer() : this.#onread.buffer;
      const size = Math.min(bytes.length, buffer.length);
      if (size < bytes.length) this.#unread.unshift(bytes.subarray(size));
      buffer.set(size < bytes.length ? bytes.subarray(0, size) : bytes);
      if (this.#onread.callback.call(this, size, buffer) === false) this.#paused = true;
    }
  }

  /** @returns {this} */
  pause() {
    this.#paused = true;
    return super.pause();
  }

  /** @returns {this} */
  resume() {
    this.#paused = false;
    if (this.#unread.length > 0) nextTick(() => this.#offer());
    if (this.#onread) this._read();
    return super.resume();
  }

  /** @returns {void} */
  _read() {
    this.#transport?.resume?.();
  }

  /** @param {any} bytes @param {any} [encoding] @param {any} [callback] @returns {boolean} */
  write(bytes, encoding, callback) {
    this.#callsBack ||= typeof (callback ?? encoding) === "function";
    return super.write(bytes, encoding, callback);
  }

  /** @param {any[]} args @returns {this} */
  end(...args) {
    this.#callsBack ||= typeof args.at(-1) === "function";
    return super.end(...args);
  }

  /** @param {Buffer} bytes @param {string} encoding @param {Done} done @returns {void} */
  _write(bytes, encoding, done) {
    if (this.connecting) {
      this.#early = this._write.bind(this, bytes, encoding, done);
    } else if (this.#transport) {
      this.bytesWritten += bytes.length;
      this.#idle?.refresh();
      this.#transport.write(bytes, done);
    } else {
      done(coded("ERR_SOCKET_CLOSED", "Socket is closed"));
    }
  }

  /** @param {Done} done @returns {void} */
  _final(done) {
    if (this.connecting) {
      this.#early = this._final.bind(this, done);
      return;
    }
    try {
      this.#transport?.end();
    } catch (e) {
      return done(/** @type {Error} */ (e));
    }
    done();
  }

  /** @param {Error | null} error @param {Done} done @returns {void} */
  _destroy(error, done) {
    const transport = this.#transport;
    const early = this.#early;
    this.#transport = this.#early = undefined;
    this.connecting = false;
    this.setTimeout(0);
    try {
      transport?.close(error);
    } catch (e) {
      error ??= /** @type {Error} */ (e);
    }
    early?.();
    done(error);
    nextTick(() => this.emit("close", Boolean(error)));
  }

  /** @returns {void} */
  destroySoon() {
    if (this.writableFinished) this.destroy();
    else this.end().once("finish", () => this.destroy());
  }

  /** @returns {this} */
  resetAndDestroy() {
    return this.destroy();
  }

  /** @param {number} ms @param {() => void} [listener] @returns {this} */
  setTimeout(ms, listener) {
    if (this.#idle) clearTimeout(this.#idle);
    this.timeout = ms;
    const expire = () => {
      this.#timedOut = true;
      this.emit("timeout");
    };
    this.#idle = ms > 0 && !this.destroyed ? shared.loop.setLimit(expire, ms) : undefined;
    if (listener) this[ms > 0 ? "once" : "off"]("timeout", listener);
    return this;
  }

  /** @returns {boolean} */
  get pending() {
    return !this.#transport || this.connecting;
  }

  /** @returns {string} */
  get readyState() {
    if (this.connecting) return "opening";
    if (this.readable) return this.writable ? "open" : "readOnly";
    return this.writable ? "writeOnly" : "closed";
  }

  /** As in Node for a socket that is not bound to an address. @returns {object} */
  address() {
    return {};
  }

  // There are no packets to tune, and no idle socket keeps a run from ending. So these have nothing to change.

  /** @returns {this} */
  setNoDelay() {
    return this;
  }
  /** @returns {this} */
  setKeepAlive() {
    return this;
  }
  /** @returns {this} */
  ref() {
    return this;
  }
  /** @returns {this} */
  unref() {
    return this;
  }
}

/** @param {unknown[]} args @returns {Socket} */
function connect(...args) {
  const options = optionsOf(args);
  return new Socket(options).setTimeout(options.timeout ?? 0).connect(...args);
}

module.exports = { Socket, connect };

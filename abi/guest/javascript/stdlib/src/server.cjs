// http.Server. A worker often starts one beside its jobs, for health checks or as a part of its framework. It gets no requests.
const { EventEmitter } = require("node:events");
const { shared } = require("./runtime.cjs");

const { errorFor, servesMessage } = require("./absent.js");

class Server extends EventEmitter {
  listening = false;
  #port = 0;

  /** @param {any[]} args */
  listen(...args) {
    if (servesMessage()) throw errorFor("http.Server.listen"); // a message would need its server
    this.#port = Number(args[0]?.port ?? args[0]) || 0;
    console.warn(`the server on port ${this.#port} gets no requests: a handler cannot accept connections`);
    this.listening = true;
    return this.#emitSoon("listening", args.at(-1));
  }

  /** @param {() => void} [done] */
  close(done) {
    this.listening = false;
    return this.#emitSoon("close", done);
  }

  /** @param {string} event @param {(() => void) | undefined} listener */
  #emitSoon(event, listener) {
    if (typeof listener === "function") this.once(event, listener);
    shared.loop.nextTick(() => this.emit(event));
    return this;
  }

  address() {
    return this.listening ? { address: "0.0.0.0", family: "IPv4", port: this.#port } : null;
  }

  setTimeout() { return this; }
  ref() { return this; }
  unref() { return this; }
  closeAllConnections() {}
  closeIdleConnections() {}
}

module.exports = { Server, createServer: () => new Server() };

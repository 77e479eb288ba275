// An agent may refuse a server in createConnection, in its lookup option, or in a listener for "lookup". The host makes
// the real connection, so these checks run on a probe.
const { EventEmitter } = require("node:events");
const { shared } = require("./runtime.cjs");
const { addressesOf, familyOf } = require("./lookup.cjs");

/**
 * @typedef {{host: string, lookup?: import("node:net").LookupFunction}} Options
 * @typedef {EventEmitter & {probed?: Options, errored?: Error | null, destroyed?: boolean, destroy(): unknown}} Socket
 * @typedef {(error: Error | null, socket?: Socket) => void} Created
 * @typedef {{createSocket?: unknown, createConnection?: (options: Options, done: Created) => unknown}} Agent
 */

class Probe extends EventEmitter {
  /** @type {Error | undefined} */
  errored;

  /** @param {Options} options */
  constructor(options) {
    super();
    this.probed = options;
  }

  /** @param {Error} [error] @returns {this} */
  destroy(error) {
    this.destroyed = true;
    this.errored ??= error;
    return this;
  }

  /** @returns {this} */
  ref() {
    return this;
  }
}
for (const name of ["setKeepAlive", "setNoDelay", "setTimeout", "unref"]) Reflect.set(Probe.prototype, name, Probe.prototype.ref);

/** @param {Options} options @returns {Probe} */
const createConnection = (options) => new Probe(options);

/** An agent with createSocket connects in its own way. @param {Agent} [agent] @returns {boolean} */
const hasOwn = (agent) => Boolean(agent?.createConnection && agent.createConnection !== createConnection && !agent.createSocket);

/** @param {Agent} agent @param {Options} options @returns {Promise<Socket>} */
const socketOf = (agent, options) => new Promise((resolve, reject) => {
  const take = (/** @type {unknown} */ socket) => socket instanceof EventEmitter &&
    resolve(/** @type {Socket} */ (socket).on("error", reject));
  shared.probing = true; // so that net.connect does not connect
  try {
    const made = agent.createConnection?.(options, (error, socket) => (error ? reject(error) : take(socket)));
    if (made instanceof Promise) made.then(take, reject);
    else take(made);
  } finally {
    shared.probing = false;
  }
});

/** @param {Socket} socket @param {Options} options @returns {Promise<void>} */
async function lookUp(socket, { host, lookup }) {
  if (/:|^[\d.]+$/.test(host) || !(lookup || socket.listenerCount("lookup"))) return;
  const found = await (lookup
    ? new Promise((pass, fail) => lookup(host, { all: true }, (error, all) => (error ? fail(error) : pass(all))))
    : addressesOf(host, 0, "getaddrinfo"));
  for (const one of [found].flat()) {
    const address = String(one?.address ?? one);
    socket.emit("lookup", null, address, familyOf(address), host);
  }
}

/** Fails if the caller's checks refuse a server. @param {Agent} agent @param {Options} options @returns {Promise<void>} */
async function check(agent, options) {
  /** @type {Socket} */
  const socket = hasOwn(agent) ? await socketOf(agent, options) : new Probe(options);
  try {
    // An agent may return an unconnected socket, and destroy it in the next turn.
    await (socket.probed ? lookUp(socket, socket.probed) : new Promise((next) => setTimeout(next)));
    if (socket.destroyed) throw socket.errored ?? new Error(`the agent has closed the connection to ${options.host}`);
  } finally {
    socket.destroy();
  }
}

module.exports = { check, createConnection, hasOwn };

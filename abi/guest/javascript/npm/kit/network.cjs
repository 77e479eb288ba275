// Sends a run's HTTP requests to its mock. Without one, it warns of a request that leaves loopback, or refuses it. That check waits
// until Node really looks up a name or connects, because nock, msw and undici's MockAgent answer before that.

/** @import { Mock } from "./mock.cjs" */
/** @typedef {{mock?: Mock, log: string[], warned: Set<string>, ended?: boolean}} Scope */
/** @typedef {{scope: Scope, origin: string, isOpen: () => boolean}} Asked */

const { AsyncLocalStorage } = require("node:async_hooks");
const { subscribe } = require("node:diagnostics_channel");
const dns = require("node:dns");
const { existsSync } = require("node:fs");
const http = require("node:http");
const { constants } = require("node:os");
const { dirname, join } = require("node:path");
const { retryAfterOf } = require("./mock.cjs");
const { shared } = require("./sdk.cjs");

const marker = ".guesthand-no-network";
const loopback = /^((.+\.)?localhost\.?|127(\.\d+){3}|\[::1\]|\[::ffff:7f..:[\da-f]+\])$/;

/** @type {Scope | undefined} */
let current;
/** @type {AsyncLocalStorage<Scope | "test">} The run that has begun some work, which may outlast it. */
const begunBy = new AsyncLocalStorage();
/** @type {AsyncLocalStorage<Asked | undefined>} The request that a connection is for. Connections to databases have none. */
const asked = new AsyncLocalStorage();

/** Returns the run of the calling code. Libraries can lose the context, so the current run counts too. */
function scopeOfCaller() {
  const own = begunBy.getStore();
  if (own === "test") return undefined;
  return own?.mock && !current?.mock ? own : (current ?? own);
}

/** @param {string} folder @returns {boolean} */
const isMarked = (folder) => existsSync(join(folder, marker)) || (dirname(folder) !== folder && isMarked(dirname(folder)));

/** Returns the error that refuses a request, or nothing. @param {Asked | undefined} request */
function refusalOf(request) {
  if (!request?.isOpen()) return undefined;
  const { scope, origin } = request;
  const remedy = "answer it with the option server, or list it under http in the sample's expected.json";
  let why = `${marker} forbids the network; ${remedy}`;
  if (scope.mock) why = scope.ended ? "its run has ended; await it in the handler" : "a dispatcher of undici would bypass the mock; use fetch";
  else if (loopback.test(new URL(origin).hostname)) return undefined;
  else if (!isMarked(process.cwd()) && !isMarked(__dirname)) {
    if (!scope.warned.has(origin)) process.stderr.write(`guesthand/testing: warning: a request to ${origin} goes to the network; ${remedy}\n`);
    scope.warned.add(origin);
    return undefined;
  }
  const error = new Error(`guesthand/testing has refused a request to ${origin}: ${why}`);
  scope.log.push(error.message); // some libraries hide the cause
  return error;
}

const hooks = new WeakSet();

/**
 * Wraps a method for good, because a handler's work can outlast its run. Other callers notice nothing.
 * @param {any} owner @param {string} name @param {(real: Function, self: any, args: any[]) => unknown} apply
 */
function hook(owner, name, apply) {
  if (!hooks.has(owner[name])) hooks.add(owner[name] = new Proxy(owner[name], { apply }));
}

/** A request for a proxy has the whole URL as its path. @param {string} origin @param {string} path */
const urlOf = (origin, path) => (/^https?:\/\//i.test(path) ? path : new URL(origin).origin + path);

/** @param {Function} real @param {unknown} agent @param {any[]} args */
function addRequest(real, agent, args) {
  const [request, options] = args;
  const scope = scopeOfCaller();
  if (!scope || options.socketPath || request.method === "CONNECT") return real.apply(agent, args);
  const host = request.host.includes(":") ? `[${request.host}]` : request.host;
  const url = urlOf(`${request.protocol}//${host}:${options.port}`, request.path);
  if (scope.mock) return request.onSocket(scope.mock.connect(url).setTimeout(request.timeout ?? 0));
  const own = { scope, origin: new URL(url).origin, isOpen: () => !request.res && !request.destroyed };
  asked.run(own, () => real.apply(agent, args));
  const error = request.reusedSocket && refusalOf(own); // a connection to a proxy serves any origin
  if (error) request.destroy(error);
}

// Each request of node:http is added to its agent. Agents for proxies have an addRequest of their own.
Object.defineProperty(http.ClientRequest.prototype, "agent", {
  configurable: true,
  set(agent) {
    Object.defineProperty(this, "agent", { value: agent, configurable: true, enumerable: true, writable: true });
    if (!agent && scopeOfCaller()?.mock) process.stderr.write("guesthand/testing: warning: a request with createConnection bypasses the mock\n");
    if (!agent?.addRequest || !scopeOfCaller()) return;
    let owner = agent;
    while (owner && !Object.hasOwn(owner, "addRequest")) owner = Object.getPrototypeOf(owner);
    hook(owner ?? agent, "addRequest", addRequest);
  },
});

// Each run repeats this, because a mocking library that ends puts back the methods that it has found.
function hookConnections() {
  hook(dns, "lookup", (real, self, args) => {
    const error = refusalOf(asked.getStore());
    return error ? process.nextTick(args.at(-1), error) : real.apply(self, args);
  });
  const { noDeprecation } = process;
  Reflect.set(process, "noDeprecation", true);
  const { TCP } = Reflect.get(process, "binding")("tcp_wrap"); // mocking libraries replace all that is above it
  Reflect.set(process, "noDeprecation", noDeprecation);
  for (const name of ["connect", "connect6"]) {
    hook(TCP.prototype, name, (real, handle, args) => {
      const error = refusalOf(asked.getStore());
      if (!error) return real.apply(handle, args);
      const owner = Object.getOwnPropertySymbols(handle).find(({ description }) => description === "owner_symbol");
      if (owner) handle[owner]?.destroy(error);
      return -constants.errno.EACCES;
    });
  }
}

/** @type {WeakMap<object, Asked>} Requests that have missed a mock. They may find a connection that is open already. */
const bypassing = new WeakMap();

// Each copy of undici reports here.
subscribe("undici:request:create", (message) => {
  const { request } = /** @type {any} */ (message);
  const scope = scopeOfCaller();
  if (!scope) return void (asked.getStore() && asked.enterWith(undefined));
  const isTunnel = request.method === "CONNECT";
  if (isTunnel && asked.getStore()?.isOpen()) return; // the tunnel serves that request
  const { origin } = new URL(isTunnel && URL.canParse(`https://${request.path}`) ? `https://${request.path}` : urlOf(request.origin, request.path));
  asked.enterWith({ scope, origin, isOpen: () => !request.completed && !request.aborted });
  if (scope.mock) bypassing.set(request, { scope, origin, isOpen: () => true });
});

subscribe("undici:client:sendHeaders", (message) => {
  const { request, socket } = /** @type {any} */ (message);
  if (bypassing.has(request) && socket.remotePort) socket.destroy(refusalOf(bypassing.get(request)));
});

/** Adds what a handler's fetch has beyond Node's: other objects as JSON bodies, and the host's errors. @param {typeof fetch} real @returns {typeof fetch} */
const handlersFetch = (real) => async (input, init) => {
  /** @type {any} */
  const body = init?.body;
  if (Object(body) === body && !(body[Symbol.toStringTag] || body[Symbol.asyncIterator])) {
    init = { ...init, body: new Blob([JSON.stringify(body)], { type: "application/json" }) };
  } else if (body?.[Symbol.asyncIterator]) init = { duplex: "half", ...init };
  if (scopeOfCaller()?.mock?.isFinal && (init?.redirect ?? "follow") === "follow") init = { ...init, redirect: "manual" };
  if (init?.dispatcher && scopeOfCaller()?.mock) init = { ...init, dispatcher: undefined };
  try {
    return await real(input, init);
  } catch (e) {
    const { cause } = Object(e);
    if (!(cause instanceof shared.HostError)) throw e;
    if (cause.code !== -4 && cause.code !== -6) throw cause;
    throw shared.fetchError("fetch failed", cause, cause.code === -6 ? "UND_ERR_HEADERS_TIMEOUT" : "UND_ERR_SOCKET");
  }
};

// This also loads Node's undici, which sets the global dispatchers.
Object.defineProperty(Response.prototype, "check", {
  configurable: true,
  writable: true,
  /** @this {Response} */
  value() {
    if (this.status < 400) return this;
    throw shared.refused(this.status, this.status === 429 || this.status === 503 ? retryAfterOf(this.headers) : null);
  },
});

/** Calls work with its requests under the rules above. @template T @param {Scope} scope @param {() => Promise<T>} work */
async function withNetwork(scope, work) {
  hookConnections();
  /** @type {[key: string | symbol, real: unknown, own: unknown][]} */
  const replaced = [["fetch", fetch, handlersFetch(fetch)]];
  // Clients keep the fetch that they have found, but each request looks for the dispatcher.
  for (const key of [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`))) {
    const real = Reflect.get(globalThis, key);
    /** @param {unknown} options @param {unknown} handler */
    const dispatch = (options, handler) => (scopeOfCaller()?.mock ?? real).dispatch(options, handler);
    if (scope.mock && real) replaced.push([key, real, Object.create(real, { dispatch: { value: dispatch }, isMockActive: { value: false } })]);
  }
  for (const [key, , own] of replaced) Reflect.set(globalThis, key, own);
  current = scope;
  try {
    return await begunBy.run(scope, work);
  } finally {
    current = undefined;
    scope.ended = true;
    for (const [key, real, own] of replaced) if (Reflect.get(globalThis, key) === own) Reflect.set(globalThis, key, real);
  }
}

/** Calls a test's own code, whose requests are not the handler's. @template T @param {() => T} call */
const asTest = (call) => begunBy.run("test", call);

module.exports = { withNetwork, asTest };

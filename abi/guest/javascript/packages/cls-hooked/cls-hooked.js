// The API of cls-hooked. A context is an object whose prototype is the context around it.
/// <reference path="../../platforms/node.d.ts" />
import { AsyncLocalStorage } from "node:async_hooks";

/** @typedef {Record<string | symbol, any>} Context */
/** @typedef {{context: Context, outer?: Entry}} Entry */

export const ERROR_SYMBOL = "error@context";

/** @type {Record<string, Namespace | null>} */
const namespaces = Object.create(null);
Reflect.set(Reflect.get(globalThis, "process"), "namespaces", namespaces);

/** @param {unknown} error @param {Context} context @returns {never} */
function rethrow(error, context) {
  if (Object(error) === error) Reflect.set(Object(error), ERROR_SYMBOL, context);
  throw error;
}

class Namespace {
  /** @type {AsyncLocalStorage<Entry | undefined>} */
  #storage = new AsyncLocalStorage();
  /** @type {Entry | undefined} What the top level has entered and not left. All messages begin in it. */
  #lasting;

  /** @param {string} name */
  constructor(name) {
    this.name = name;
  }

  get #entry() {
    return this.#storage.getStore() ?? this.#lasting;
  }

  get active() {
    return this.#entry?.context ?? null;
  }

  /** @template T @param {string} key @param {T} value @returns {T} */
  set(key, value) {
    if (!this.active) throw new Error("No context available. ns.run() or ns.bind() must be called first.");
    return (this.active[key] = value);
  }

  /** @param {string} key @returns {unknown} */
  get(key) {
    return this.active?.[key];
  }

  /** @returns {Context} */
  createContext() {
    return Object.assign(Object.create(this.active ?? Object.prototype), { _ns_name: this.name });
  }

  /** @template T @param {Context} context @param {() => T} call @returns {T} */
  #within(context, call) {
    try {
      return this.#storage.run({ context, outer: this.#entry }, call);
    } catch (e) {
      return rethrow(e, context);
    }
  }

  /** @template T @param {(context: Context) => T} call @returns {T} */
  runAndReturn(call) {
    const context = this.createContext();
    return this.#within(context, () => call(context));
  }

  /** @param {(context: Context) => unknown} call @returns {Context} */
  run(call) {
    return this.runAndReturn((context) => (call(context), context));
  }

  /** @template T @param {(context: Context) => Promise<T>} call @returns {Promise<T>} */
  runPromise(call) {
    return this.runAndReturn((context) => call(context).catch((e) => rethrow(e, context)));
  }

  /** @param {Function} call @param {Context} [context] @returns {Function} */
  bind(call, context = this.active ?? this.createContext()) {
    const within = (/** @type {() => unknown} */ bound) => this.#within(context, bound);
    return /** @this {unknown} */ function (/** @type {unknown[]} */ ...args) {
      return within(() => call.apply(this, args));
    };
  }

  /** Makes later listeners run in the context that has added them. @param {any} emitter @returns {void} */
  bindEmitter(emitter) {
    for (const name of ["on", "addListener", "prependListener"]) {
      const add = emitter[name];
      emitter[name] = (/** @type {string} */ event, /** @type {Function & {listener?: Function}} */ listener) => {
        if (!this.active) return add.call(emitter, event, listener);
        const bound = Object.assign(this.bind(listener), { listener: listener.listener ?? listener }); // for removeListener
        return add.call(emitter, event, listener.listener ? listener : bound);
      };
    }
  }

  /** @param {Context} context @returns {void} */
  enter(context) {
    const entry = { context, outer: this.#entry };
    if (guesthand.attribute("id") === undefined) this.#lasting = entry;
    else this.#storage.enterWith(entry);
  }

  /** @param {Context} context @returns {void} */
  exit(context) {
    const entry = this.#entry;
    if (entry?.context !== context) return;
    if (entry === this.#lasting) this.#lasting = entry.outer;
    else this.#storage.enterWith(entry.outer);
  }

  /** @param {any} error @returns {Context | undefined} */
  fromException(error) {
    return error[ERROR_SYMBOL];
  }
}

/** @param {string} name */
export const getNamespace = (name) => namespaces[name];

/** @param {string} name */
export const createNamespace = (name) => (namespaces[name] = new Namespace(name));

/** @param {string} name */
export function destroyNamespace(name) {
  namespaces[name] = null;
}

export function reset() {
  for (const name of Object.keys(namespaces)) delete namespaces[name];
}

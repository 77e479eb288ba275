// The runtime's context follows await, then and timers. Here it is a Map from storages to stores, which never changes.
const { context, setContext } = require("../runtime.cjs").host;

function within(stores, call, self, args) {
  const outer = context();
  setContext(stores);
  try {
    return Reflect.apply(call, self, args);
  } finally {
    setContext(outer);
  }
}

class AsyncLocalStorage {
  #key = {};
  #default;
  constructor(options) {
    this.#default = options?.defaultValue;
  }
  #with(store) {
    return new Map(context() || []).set(this.#key, store);
  }
  getStore() {
    const stores = context();
    return stores && stores.has(this.#key) ? stores.get(this.#key) : this.#default;
  }
  enterWith(store) {
    setContext(this.#with(store));
  }
  run(store, call, ...args) {
    return within(this.#with(store), call, null, args);
  }
  exit(call, ...args) {
    return this.run(undefined, call, ...args);
  }
  disable() {
    this.#key = {};
  }
  static bind(call) {
    return AsyncResource.bind(call);
  }
  static snapshot() {
    return AsyncResource.bind((call, ...args) => call(...args));
  }
}

class AsyncResource {
  #stores = context();
  constructor(type) {
    this.type = type;
  }
  runInAsyncScope(call, self, ...args) {
    return within(this.#stores, call, self, args);
  }
  bind(call, self) {
    const stores = this.#stores;
    const bound = function (...args) {
      return within(stores, call, self ?? this, args);
    };
    return Object.defineProperty(bound, "length", { value: call.length });
  }
  static bind(call, type, self) {
    return new AsyncResource(type).bind(call, self);
  }
  emitDestroy() {
    return this;
  }
}

module.exports = { AsyncLocalStorage, AsyncResource };

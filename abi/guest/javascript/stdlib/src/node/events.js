// The npm package events, with what Node has added since.
const EventEmitter = require("events/");
const aborted = require("../aborted.cjs");

const errorMonitor = Symbol("events.errorMonitor");
const { apply } = Reflect;
const { emit } = EventEmitter.prototype;
EventEmitter.prototype.emit = function (name, ...args) {
  if (name === "error") {
    emit.call(this, errorMonitor, args[0]);
    return emit.call(this, name, ...args);
  }
  // The package copies the arguments and the listeners one by one.
  const listeners = this._events?.[name];
  if (listeners === undefined) return false;
  if (typeof listeners === "function") apply(listeners, this, args);
  else for (const listener of listeners.slice()) apply(listener, this, args);
  return true;
};

// Adds a listener to an emitter or an EventTarget, and returns a function that removes it.
function listen(source, name, call) {
  if (source.on) source.on(name, call);
  else source.addEventListener(name, call);
  return () => (source.on ? source.removeListener(name, call) : source.removeEventListener(name, call));
}

// Like listen, but also for an error and for the signal.
function follow(source, name, signal, got, failed) {
  if (signal?.aborted) throw aborted(signal);
  const added = [listen(source, name, (...args) => got(args))];
  if (source.on && name !== "error") added.push(listen(source, "error", failed));
  if (signal) added.push(listen(signal, "abort", () => failed(aborted(signal))));
  return () => added.forEach((remove) => remove());
}

const once = (source, name, options) =>
  new Promise((resolve, reject) => {
    const ending = (settle) => (value) => {
      stop();
      settle(value);
    };
    const stop = follow(source, name, options?.signal, ending(resolve), ending(reject));
  });

function on(source, name, { signal, close = [] } = {}) {
  const events = [];
  let wake, ended;
  const end = (how) => {
    ended ??= how;
    added.forEach((remove) => remove());
    wake?.();
  };
  const got = (args) => {
    events.push(args);
    wake?.();
  };
  const added = [
    follow(source, name, signal, got, (error) => end({ error })),
    ...close.map((name) => listen(source, name, () => end({}))),
  ];
  return (async function* () {
    try {
      while (events.length || !ended) {
        if (events.length) yield* events.splice(0);
        else await new Promise((resolve) => (wake = resolve));
      }
      if ("error" in ended) throw ended.error;
    } finally {
      end({});
    }
  })();
}

module.exports = Object.assign(EventEmitter, {
  errorMonitor,
  on,
  once,
  getEventListeners: (emitter, name) => emitter.listeners(name),
  getMaxListeners: (source) => source.getMaxListeners?.() ?? 0, // an EventTarget has no limit here
  setMaxListeners(count, ...sources) {
    if (!sources.length) EventEmitter.defaultMaxListeners = count;
    for (const source of sources) source.setMaxListeners?.(count);
  },
  addAbortListener(signal, call) {
    if (signal.aborted) queueMicrotask(call);
    return { [Symbol.dispose]: listen(signal, "abort", call) };
  },
});

// Node's global object process, as far as a handler can have it.

const env = require("../environment.cjs");
const { errorFor, mark } = require("../absent.js");
const { pid, kill } = require("../pid.cjs");
const { host, shared } = require("../runtime.cjs");

const hrtime = (earlier) => {
  const ns = hrtime.bigint() - (earlier ? BigInt(earlier[0]) * 1_000_000_000n + BigInt(earlier[1]) : 0n);
  return [Number(ns / 1_000_000_000n), Number(ns % 1_000_000_000n)];
};
hrtime.bigint = () => BigInt(Math.round(performance.now() * 1e6));

// Each run that succeeds ends like a process. A listener may close what the next message needs, so its instance is not
// used again. Sentry's listeners only flush.
const repeatable = new WeakSet();
const ofPackages = new WeakSet();
function listenForExit(call, once) {
  const origin = shared.origin();
  if (origin.package) ofPackages.add(call);
  if (!once && origin.package.startsWith("@sentry/")) repeatable.add(call);
  else if (host.text(host.attribute("start.instances") ?? "") === "reuse") {
    console.warn(`instances cannot be reused, because ${origin} listens for the exit of the process`);
  }
  shared.atExit = (name) => {
    const listeners = process.listeners(name);
    // After a sample of a warm image, a package would close what the real messages need.
    if (host.attribute("warming") && listeners.every((listener) => ofPackages.has(listener))) {
      return listeners.forEach((listener) => repeatable.has(listener) && listener(0));
    }
    if (!listeners.every((listener) => repeatable.has(listener))) shared.exited = true;
    process.emit(name, 0);
  };
}

// Returns an object with the methods of an EventEmitter. node:events is too large for every module to carry.
function emitter() {
  let all = []; // {name, call, once}
  const adding = (once, first) =>
    function (name, call) {
      all = all.toSpliced(first ? 0 : all.length, 0, { name, call, once });
      if (name === "beforeExit" || name === "exit") listenForExit(call, once);
      return this;
    };
  function off(name, call) {
    all = all.filter((l) => (name ?? l.name) !== l.name || (call ?? l.call) !== l.call);
    return this;
  }
  const listeners = (name) => all.filter((l) => l.name === name).map((l) => l.call);
  return {
    on: adding(false), addListener: adding(false), once: adding(true),
    prependListener: adding(false, true), prependOnceListener: adding(true, true),
    off, removeListener: off, removeAllListeners: off, listeners,
    listenerCount: (name) => listeners(name).length,
    getMaxListeners: () => 0, // there is no limit
    setMaxListeners() {
      return this;
    },
    emit(name, ...args) {
      const calls = listeners(name);
      all = all.filter((l) => l.name !== name || !l.once);
      for (const call of calls) {
        const result = call.apply(this, args);
        shared.worker?.awaitHook(result);
      }
      return calls.length > 0;
    },
  };
}

const stream = (fd, log) => ({
  ...emitter(),
  fd,
  write(text, ...rest) {
    log((ArrayBuffer.isView(text) ? host.text(text) : String(text)).trimEnd());
    if (typeof rest.at(-1) === "function") process.nextTick(rest.at(-1));
    return true;
  },
  isTTY: false,
  writable: true,
});

function memoryUsage() {
  const all = host.memory(true);
  return { rss: all, heapTotal: all, heapUsed: host.memory(false), external: 0, arrayBuffers: 0 };
}
memoryUsage.rss = () => host.memory(true);

const process = {
  ...emitter(),
  [Symbol.toStringTag]: "process",
  memoryUsage,
  env,
  hrtime,
  argv: ["/guesthand", "/handler.js"],
  execArgv: [],
  argv0: "guesthand",
  get pid() {
    return pid();
  },
  kill,
  platform: "linux",
  arch: "wasm32",
  title: "guesthand",
  version: "v22.0.0", // AWS's SDK refuses older ones, and uses nothing that handlers lack
  versions: { node: "22.0.0" },
  release: { name: "node" },
  features: {},
  execPath: "/guesthand",
  exitCode: undefined,
  stdout: stream(1, console.log),
  stderr: stream(2, console.error),
  nextTick: shared.loop.nextTick,
  cwd: () => "/",
  chdir: mark(() => {
    throw errorFor("process.chdir", "use absolute paths, such as /tmp/NAME");
  }),
  umask: require("../files/umask.cjs"),
  uptime: () => performance.now() / 1000,
  emitWarning: (warning) => console.warn(warning),
  exit: (code) => {
    const error = new Error(`process.exit(${code ?? ""}): a handler ends when it returns`);
    shared.exiting(error);
    throw Object.assign(error, { code: `ERR_PROCESS_EXIT_${code ?? 0}` });
  },
};
shared.emit = process.emit.bind(process); // for unhandledRejection

module.exports = process;

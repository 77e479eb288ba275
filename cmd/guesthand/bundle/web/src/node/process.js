// Node's global object process, as far as a handler can have it.

const env = require("../environment.cjs");

const hrtime = (earlier) => {
  const ns = hrtime.bigint() - (earlier ? BigInt(earlier[0]) * 1_000_000_000n + BigInt(earlier[1]) : 0n);
  return [Number(ns / 1_000_000_000n), Number(ns % 1_000_000_000n)];
};
hrtime.bigint = () => BigInt(Math.round(performance.now() * 1e6));

const none = () => process; // there are no events: nothing calls a listener
const stream = (log) => ({
  write: (text) => {
    log(String(text).trimEnd());
    return true;
  },
  isTTY: false,
  on: none,
  once: none,
});

const process = {
  env,
  hrtime,
  argv: ["guesthand"],
  execArgv: [],
  pid: 1,
  platform: "linux",
  arch: "wasm32",
  title: "guesthand",
  version: "v20.0.0",
  versions: { node: "20.0.0" },
  release: { name: "guesthand" },
  browser: true,
  exitCode: undefined,
  stdout: stream(console.log),
  stderr: stream(console.error),
  nextTick: (call, ...args) => queueMicrotask(() => call(...args)),
  cwd: () => "/",
  chdir: () => {
    throw new Error("process.chdir is not available: use absolute paths, such as /tmp/NAME");
  },
  umask: () => 0o22,
  uptime: () => performance.now() / 1000,
  emitWarning: (warning) => console.warn(warning),
  exit: (code) => {
    throw new Error(`process.exit(${code ?? ""}): a handler ends when it returns`);
  },
  on: none,
  once: none,
  off: none,
  addListener: none,
  removeListener: none,
  removeAllListeners: none,
  emit: () => false,
  listeners: () => [],
  listenerCount: () => 0,
};

module.exports = process;

// Runs a handler in this process.

/** @import * as api from "../testing" */
/** @import { StandIn } from "./session.cjs" */

const { existsSync } = require("node:fs");
const inspector = require("node:inspector");
const modules = require("node:module");
const { join, sep } = require("node:path");
const { setTimeout, clearTimeout, setImmediate } = require("node:timers"); // a test may fake the global ones
const { pathToFileURL } = require("node:url");
const { resultOf } = require("../lib/wire.cjs");
const { Mock } = require("./mock.cjs");
const { asTest, withNetwork } = require("./network.cjs");
const { handlerConsole, now, runtime } = require("./sdk.cjs");
const { Session, attributesOf, withKeys } = require("./session.cjs");

/** @type {Record<number, api.Run["outcome"]>} */
const outcomes = { 0: "success", 1: "retry", 10: "retry-after", 11: "delay", 12: "permanent", 13: "reject", 14: "pause" };
const optionNames = "config secrets headers id queue job subject attempt maxAttempts state members server values signals database calls timeout";

/** @type {WeakMap<object, api.Settings>} What load has got, by the handler. */
const loadedWith = new WeakMap();

/** @type {Promise<unknown>} The SDK has one current message, as in an instance. */
let lastTurn = Promise.resolve();

/** @template T @param {() => Promise<T>} work */
function inTurn(work) {
  const turn = lastTurn.then(work);
  lastTurn = Promise.allSettled([turn]);
  return turn;
}

/** Returns a function that undoes the change. @param {any} object @param {Record<string, unknown>} values */
function replace(object, values) {
  const before = Object.keys(values).map((name) => [name, object[name]]);
  Object.assign(object, values);
  return () => before.forEach(([name, value]) => (value === undefined ? delete object[name] : (object[name] = value)));
}

/** The test runner would take an event of the handler for the end of the test. @param {any} event @param {(...args: any[]) => void} listener */
function takeOver(event, listener) {
  const before = /** @type {any[]} */ (process.rawListeners(event));
  process.removeAllListeners(event).on(event, listener);
  return () => {
    process.off(event, listener);
    for (const other of before) process.on(event, other);
  };
}

/** @param {any} given @returns {(message: unknown) => unknown} */
function functionOf(given) {
  const handler = [given, given?.default, given?.default?.default].find((candidate) => typeof candidate === "function");
  if (handler) return handler;
  throw new TypeError("a native run needs a function, or a module with a default function; build a handler for Lambda, Cloudflare or BullMQ, and run its module");
}

const nextTurnOfLoop = () => new Promise((resolve) => setImmediate(resolve));

/** Calls the handler through the SDK, which decides the outcome. @param {ReturnType<typeof functionOf>} handler @param {Session} session */
async function execute(handler, session) {
  /** @type {unknown} */
  let thrown;
  /** @type {(error: unknown) => void} */
  let stop = () => {};
  const stopped = new Promise((_, reject) => (stop = reject));
  const limit = session.options.timeout ?? 30_000;
  const timer = setTimeout(() => inspector.url() || stop(new Error(`timeout: the run took more than ${limit} ms`)), Math.min(limit, 2 ** 31 - 1));
  const { debug, log, info, warn, error } = handlerConsole;
  const undo = [
    replace(console, { debug, log, info, warn, error }),
    replace(process.env, { ...session.options.secrets, ...session.options.config }),
    replace(process, { exit(code = "") { throw new Error(`process.exit(${code}): a handler ends when it returns`); } }),
    takeOver("uncaughtException", stop),
    takeOver("unhandledRejection", (e, promise) => runtime.track(promise, (thrown = e), false)),
    takeOver("rejectionHandled", (promise) => runtime.track(promise, undefined, true)),
  ];
  /** @param {unknown} message */
  async function work(message) {
    const value = await handler(message);
    if (value instanceof Error) throw value;
    // Requests that nothing awaits are finished, as in a module.
    for (await nextTurnOfLoop(); session.mock?.open.size; await nextTurnOfLoop()) await Promise.all(session.mock.open);
    return value;
  }
  now.session = session;
  try {
    await new Promise((ended) => runtime.begin((/** @type {unknown} */ message) => {
      const done = Promise.race([stopped, work(message)]);
      done.then(ended, (e) => ended(void (thrown = e)));
      return done;
    }));
    await nextTurnOfLoop(); // Node reports rejections only now
    const number = runtime.outcome();
    return { number, thrown: number === 0 ? undefined : thrown };
  } finally {
    now.session = undefined;
    clearTimeout(timer);
    for (const step of undo) step();
  }
}

/** Writes the place at the end of an error's text as a module does. @param {string} text */
function withShortPlace(text) {
  const folder = process.cwd() + sep;
  return text.replace(/ at (?!.* at ).*:\d+\)?$/, (place) => {
    if (place.includes(__dirname) || /[ (]node:/.test(place)) return "";
    return place.replace(pathToFileURL(folder).href, "").replace(folder, "").replace(/(:\d+):\d+/, "$1");
  });
}

/** @param {api.Handler} given @param {unknown} [payload] @param {api.NativeOptions} [own] @param {StandIn} [standIn] @returns {Promise<api.NativeRun>} */
function runNatively(given, payload, own = {}, standIn) {
  return inTurn(async () => {
    const handler = functionOf(given);
    /** @type {api.NativeOptions} */
    const options = withKeys(own, optionNames);
    attributesOf(options); // checks them before they are merged
    const { config, secrets } = loadedWith.get(handler) ?? {};
    const session = new Session(payload, { ...options, config: { ...config, ...options.config }, secrets: { ...secrets, ...options.secrets } }, standIn);
    const { server } = options;
    const mock = (session.mock = server && new Mock((request) => (now.session === session ? asTest(() => server(request)) : -4), standIn?.hasFinalResponses));
    const { number, thrown } = await withNetwork({ mock, log: session.log, warned: new Set() }, () => execute(handler, session));
    if (mock?.errors.length) throw mock.errors[0];
    return {
      outcome: outcomes[number % 256], delay: Math.floor(number / 256), error: withShortPlace(session.error), thrown,
      result: resultOf(session.result), state: resultOf(session.state), sent: session.sent(number === 0),
      log: session.log.map((line) => `${line}\n`).join(""), progress: session.progress,
    };
  });
}

/**
 * Finds what `guesthand build` finds, and Node does not.
 * @param {string} specifier @param {{parentURL?: string}} context @param {(specifier: string, context: object) => unknown} next
 */
function resolve(specifier, context, next) {
  try {
    return next(specifier, context);
  } catch (e) {
    if (specifier === "guesthand") return { url: pathToFileURL(join(__dirname, "..", "index.mjs")).href, shortCircuit: true };
    if (!specifier.startsWith(".") || !context.parentURL?.startsWith("file:")) throw e;
    const stem = specifier.replace(/\.js$/, "");
    const file = [".ts", ".js", "/index.ts", "/index.js"].map((end) => stem + end).find((name) => existsSync(new URL(name, context.parentURL)));
    if (!file) throw e;
    return next(file, context);
  }
}

let isResolving = false;

/** @type {typeof api.load} */
function load(importer, settings = {}) {
  return inTurn(async () => {
    if (!isResolving) Reflect.get(modules, "registerHooks")?.({ resolve }); // since Node 22.15
    isResolving = true;
    now.attributes = attributesOf(withKeys(settings, "config secrets"));
    const undo = replace(process.env, { ...settings.secrets, ...settings.config });
    try {
      const module = await withNetwork({ log: [], warned: new Set() }, importer);
      loadedWith.set(functionOf(module), settings);
      return module;
    } finally {
      now.attributes = new Map();
      undo();
    }
  });
}

module.exports = { load, runNatively, outcomes };

// Gives each message to the Worker that the script has started for its queue.
import { runProcessor } from "./processor.js";
import { runtime } from "./runtime.js";

/** @typedef {import("./processor.js").Consumer & { name: string, isPaused(): boolean }} Worker */

/** @type {Map<string, Worker>} by the name of the host's queue */
export const workers = new Map();

/** @type {{ start(exports: object): void, isReady(): boolean }[]} isReady throws the error of a failed start. */
export const frameworks = [];

/** @type {Map<string, string>} BullMQ's names, by the host's */
const names = new Map();

/** Returns the host's name for a queue of BullMQ. The builder's hostQueue does the same. @param {string} name */
export function hostQueue(name) {
  const own = name.toLowerCase().replace(/[^a-z0-9_-]+/g, "-").replace(/^[-_]+|-+$/g, "").slice(0, 48);
  if ((names.get(own) ?? name) !== name) {
    throw new Error(`the queues "${names.get(own)}" and "${name}" would both be the host's queue "${own}": rename one`);
  }
  names.set(own, name);
  return own;
}

const longestWait = 10_000; // for a Worker that the application starts later than its first
const pausedDelay = 1000;

/** The only Worker also serves the queue of a new configuration, and that of `invoke`. @param {string} queue */
function find(queue) {
  const servesAny = workers.size === 1 && ["default", "invoke"].includes(queue) && !names.has(queue);
  return servesAny ? [...workers.values()][0] : workers.get(queue);
}

/** @param {guesthand.Message} message */
async function dispatch(message) {
  const { queue } = message;
  let worker = find(queue);
  if (!worker && runtime.shared.worker) {
    const end = Date.now() + Math.min(longestWait, guesthand.remaining() / 2);
    while (!worker && Date.now() < end) {
      await new Promise((resume) => setTimeout(() => resume(undefined), 50));
      worker = find(queue);
    }
  }
  if (!worker) throw guesthand.retry(`the script has no Worker for the queue "${queue}", only for: ${[...workers.keys()].join(", ")}`);
  if (worker.isPaused()) throw guesthand.delay("the Worker is paused", pausedDelay);
  return runProcessor(message, worker, worker.name);
}

/** @param {Record<string, unknown>} script */
function noHandler(script) {
  const functions = Object.keys(script).filter((name) => typeof script[name] === "function");
  if (!runtime.shared.worker && runtime.shared.loop.busy()) {
    return 'the top level has ended without a default function or a ready Worker; if it waits for a server, set instances = "worker"';
  }
  const named = `; or name one of ${functions.slice(0, 10).join(", ")} with --processor for BullMQ, or --handler for Lambda`;
  return `the script exports no default function: export default function (message) {...}${functions.length ? named : ""}`;
}

/**
 * @param {guesthand.Handler | undefined} exported The handler among the script's exports.
 * @param {Record<string, unknown>} script
 * @returns {guesthand.Handler}
 */
export default function (exported, script) {
  const isProcessor = [...workers.values()].some(({ processor }) => processor === (script.default ?? script.handler));
  if (exported && !isProcessor) {
    return workers.size ? (message) => (workers.has(message.queue) ? dispatch : exported)(message) : exported;
  }
  for (const framework of frameworks) framework.start(script);
  // The top level of an application often calls an async function without await.
  runtime.startUntil(() => frameworks.every(({ isReady }) => isReady()) && workers.size > 0, () => noHandler(script));
  return dispatch;
}

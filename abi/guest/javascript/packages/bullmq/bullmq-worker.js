// BullMQ's Worker. It takes no jobs itself: workers.js gives it the host's messages.
import { rateLimited } from "../../platforms/processor.js";
import { declare, unsupported } from "../../platforms/runtime.js";
import { hostQueue, workers } from "../../platforms/workers.js";
import { QueueBase, refuseMethods } from "./bullmq-base.js";

export class RateLimitError extends Error {
  name = "RateLimitError";

  constructor(message = rateLimited) {
    super(message);
  }
}

/** @type {Set<Worker>} Several may have one queue. */
const running = new Set();

export class Worker extends QueueBase {
  #paused = false;
  limitUntil = 0;

  static RateLimitError = () => new RateLimitError();

  /** @param {string} name @param {(job: object) => unknown} processor @param {Record<string, any>} [opts] */
  constructor(name, processor, opts) {
    super(name, { concurrency: 1, autorun: true, ...opts });
    if (typeof processor !== "function") {
      unsupported(`a Worker for "${name}" without a function`, "import the processor's file, and pass its function")();
    }
    if (opts?.limiter) console.warn(`the limiter of the Worker for "${name}" has no effect: set limits for the handler`);
    hostQueue(name);
    this.processor = processor;
    this.concurrency = this.opts.concurrency;
    if (this.opts.autorun !== false) this.#start();
    queueMicrotask(() => this.emit("ready"));
  }

  // BullMQ's promise lasts until the Worker is closed. A top level that awaited that would never end.
  async run() {
    this.#start();
  }

  #start() {
    const twin = this.#twin();
    if (twin && twin.qualifiedName !== this.qualifiedName) {
      throw new Error(`the queues "${twin.qualifiedName}" and "${this.qualifiedName}" differ only in their prefix: rename one`);
    }
    running.add(this);
    workers.set(hostQueue(this.name), this);
    declare({ kind: "serves", queue: hostQueue(this.name), name: this.name });
  }

  #twin() {
    return [...running].findLast(({ name }) => name === this.name);
  }

  isRunning() {
    return running.has(this);
  }

  async pause() {
    this.#paused = true;
    this.emit("paused");
  }

  resume() {
    this.#paused = false;
    this.emit("resumed");
  }

  isPaused() {
    return this.#paused;
  }

  /** @param {number} ms */
  async rateLimit(ms) {
    this.limitUntil = Date.now() + ms;
  }

  async close() {
    this.emit("closing", "closing queue");
    running.delete(this);
    const twin = this.#twin();
    if (twin) workers.set(hostQueue(this.name), twin);
    else workers.delete(hostQueue(this.name));
    this.emit("closed");
  }
}
refuseMethods(Worker, "Worker", { "the host receives and cancels messages": "getNextJob cancelJob cancelAllJobs" });

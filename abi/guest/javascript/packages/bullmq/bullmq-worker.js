// BullMQ's Worker. It takes no jobs itself: workers.js gives it the host's messages.
import { rateLimited } from "../../platforms/processor.js";
import { unsupported } from "../../platforms/runtime.js";
import { hostQueue, workers } from "../../platforms/workers.js";
import { QueueBase, refuseMethods } from "./bullmq-base.js";

export class RateLimitError extends Error {
  name = "RateLimitError";

  constructor(message = rateLimited) {
    super(message);
  }
}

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
    if (this.opts.autorun !== false) this.run();
    queueMicrotask(() => this.emit("ready"));
  }

  // BullMQ's promise lasts until the Worker is closed. A top level that awaited that would never end.
  async run() {
    workers.set(hostQueue(this.name), this);
  }

  isRunning() {
    return workers.get(hostQueue(this.name)) === this;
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
    if (this.isRunning()) workers.delete(hostQueue(this.name));
    this.emit("closed");
  }
}
refuseMethods(Worker, "Worker", { "the host receives and cancels messages": "getNextJob cancelJob cancelAllJobs" });

// Takes the place of the package bullmq.
import { runtime, unsupported } from "../../platforms/runtime.js";
import { QueueBase, refuseMethods } from "./bullmq-base.js";

export { QueueBase };
export { Queue } from "./bullmq-queue.js";
export { RateLimitError, Worker } from "./bullmq-worker.js";
export * as default from "./bullmq.js";

const Outcome = /** @type {new (code: number, reason: string) => Error} */ (guesthand.Outcome);
const permanent = 12;

export class UnrecoverableError extends Outcome {
  name = "UnrecoverableError";

  constructor(message = "unrecoverable") {
    super(permanent, message);
  }
}

export class DelayedError extends Error {
  name = "DelayedError";
}

export class WaitingError extends Error {
  name = "WaitingError";
}

export const WaitingChildrenError = unsupported("BullMQ's WaitingChildrenError", "there are no flows");

export const Job = Object.assign(runtime.Message, {
  fromId: unsupported("BullMQ's Job.fromId", "ask the host's API about a message"),
  create: unsupported("BullMQ's Job.create", "use Queue.add"),
});

// A shared file may make the following objects, so only their use is refused.

export class FlowProducer extends QueueBase {
  /** @param {object} [opts] */
  constructor(opts) {
    super("flows", opts);
  }
}
refuseMethods(FlowProducer, "FlowProducer", { "there are no flows": "add addBulk getFlow" });

const refuseListener = unsupported("listening to BullMQ's QueueEvents", "listen to the Worker, or use the host's events");

export class QueueEvents extends QueueBase {
  /** @param {string} name @param {object} [opts] */
  constructor(name, opts) {
    super(name, opts);
    this.on("newListener", (/** @type {string} */ event) => event === "error" || refuseListener());
  }
}

/** Version 1 needed it for delays and stalled jobs, which the host handles. */
export class QueueScheduler extends QueueBase {}

export const MetricsTime = {
  ONE_MINUTE: 1, FIVE_MINUTES: 5, FIFTEEN_MINUTES: 15, THIRTY_MINUTES: 30,
  ONE_HOUR: 60, ONE_WEEK: 10_080, TWO_WEEKS: 20_160, ONE_MONTH: 80_640,
};

/** @param {number} ms */
export const delay = (ms) => new Promise((resume) => setTimeout(() => resume(undefined), ms));

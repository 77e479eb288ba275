// A processor for BullMQ is a default function, like our own handlers. So the message itself gets the members of a job.
import { runtime, unsupported } from "./runtime.js";

/** @typedef {guesthand.Message & Record<string, unknown>} Job */

/** @type {Record<string, (job: Job) => unknown>} */
const members = {
  data: (job) => (job.data = job.state ? JSON.parse(job.state) : job.json()),
  name: (job) => job.header("Guesthand-Job") ?? job.job,
  queueName: (job) => job.queue,
  attemptsMade: (job) => job.failures,
  attemptsStarted: (job) => job.attempt,
  stalledCounter: (job) => job.stalls,
  timestamp: (job) => job.enqueuedAt?.getTime(),
  opts: (job) => ({ attempts: job.maxAttempts || Infinity }),
  progress: () => 0,
  updateProgress: (job) => async (/** @type {unknown} */ progress) => {
    job.progress = progress;
    console.debug("progress", progress);
  },
  updateData: (job) => async (/** @type {unknown} */ data) => {
    job.state = JSON.stringify(data);
    job.data = data;
  },
  log: () => async (/** @type {string} */ line) => console.log(line),
  moveToDelayed: () => unsupported("job.moveToDelayed", "throw guesthand.delay(reason, ms)"),
  moveToWaitingChildren: () => unsupported("job.moveToWaitingChildren", "there are no flows"),
  getChildrenValues: () => unsupported("job.getChildrenValues", "there are no flows"),
  // A default function that was written for Lambda must not succeed with no records.
  Records: unsupported("message.Records", "build a default export for Lambda with --handler default"),
};

for (const [name, read] of Object.entries(members)) {
  Object.defineProperty(runtime.Message.prototype, name, {
    get() { return read(this); },
    set(value) { Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true }); },
  });
}

// Gives every message the members of a job of BullMQ. A run that uses one of them is a processor's.
import { runtime, strict, unsupported } from "./runtime.js";

/** @typedef {guesthand.Message & Record<string | symbol, any>} Job */

/** What the current job's methods have asked for: no retry, or another run at a time. */
export const asked = { discard: false, due: -1 };

export function beginJob() {
  asked.discard = false;
  asked.due = -1;
}

/** A job that was moved runs again, however its processor ends. */
export function throwIfMoved() {
  if (asked.due >= 0) throw guesthand.delay("the processor moved its job", Math.max(1, asked.due - Date.now()));
}

/** @param {any} e */
export const isFinal = (e) => asked.discard || e?.name === "UnrecoverableError";

/** @type {Record<string, (job: Job) => unknown>} */
const members = {
  data(job) {
    if (job.state) return (job.data = JSON.parse(job.state));
    try {
      return (job.data = job.json());
    } catch (e) {
      if (job.bytes.length) throw e;
      return (job.data = {});
    }
  },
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
    if (typeof progress === "number" && progress >= 0 && progress <= 100) guesthand.progress(progress / 100);
    else guesthand.progress(null, typeof progress === "string" ? progress : JSON.stringify(progress));
  },
  updateData: (job) => async (/** @type {unknown} */ data) => {
    job.state = JSON.stringify(data);
    job.data = data;
  },
  log: () => async (/** @type {string} */ line) => console.log(line),
};

/** @type {(string | symbol)[]} what a copy of a job has */
export const listed = ["id", ...Object.keys(members)];

members.processedOn = (job) => (job.processedOn = Date.now());
members.discard = () => () => { asked.discard = true; };
members.moveToDelayed = () => async (/** @type {number} */ time) => { asked.due = time; };
members.moveToWait = () => async () => { asked.due = Date.now(); };
members.extendLock = () => async () => 1; // the host renews the lease

for (const [instead, methods] of Object.entries({
  "throw guesthand.delay(reason, ms)": "changeDelay changePriority promote retry",
  "return or throw": "moveToCompleted moveToFailed remove",
  "there are no flows": "moveToWaitingChildren getChildrenValues getIgnoredChildrenFailures getDependencies getDependenciesCount",
  "the host keeps the job active": "getState isActive isCompleted isFailed isDelayed isWaiting",
})) {
  for (const name of methods.split(" ")) members[name] = () => unsupported(`job.${name}`, instead);
}

for (const [name, read] of Object.entries(members)) {
  Object.defineProperty(runtime.Message.prototype, name, {
    get() {
      strict();
      return read(this);
    },
    set(value) { Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true }); },
  });
}

/**
 * Returns the fields of a job. Our own handlers log their message too, so this neither throws nor makes the run strict.
 * @param {Job} job
 */
export function fields(job) {
  /** @type {Record<string, unknown>} */
  const all = { id: job.id };
  for (const name of listed.slice(1).map(String)) {
    try {
      if (!Object.hasOwn(job, name)) all[name] = members[name](job);
    } catch (e) {
      if (name !== "data") throw e; // else the payload is not JSON
    }
  }
  return Object.assign(all, job);
}

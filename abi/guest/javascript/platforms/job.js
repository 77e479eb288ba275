// A processor for BullMQ is a default function, like our own handlers, and no text tells them apart. So every message has
// the members of a job, and a run that uses one of them is a processor's.
import { runtime, strict, unsupported } from "./runtime.js";

/** @typedef {guesthand.Message & Record<string | symbol, unknown>} Job */

// What the run has done so far.
let readPayload = false;
let soughtRecords = false;
let discarded = false;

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
    console.debug("progress", progress);
  },
  updateData: (job) => async (/** @type {unknown} */ data) => {
    job.state = JSON.stringify(data);
    job.data = data;
  },
  log: () => async (/** @type {string} */ line) => console.log(line),
};

/** @type {(string | symbol)[]} what a copy of a job has */
const listed = ["id", ...Object.keys(members)];

members.processedOn = (job) => (job.processedOn = Date.now());
members.discard = () => () => { discarded = true; };

for (const [instead, methods] of Object.entries({
  "throw guesthand.delay(reason, ms)": "moveToDelayed moveToWait changeDelay retry",
  "return or throw": "moveToCompleted moveToFailed remove",
  "there are no flows": "moveToWaitingChildren getChildrenValues getIgnoredChildrenFailures getDependencies getDependenciesCount",
  "the host keeps the job active, and renews its lease": "extendLock getState isActive",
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
function fields(job) {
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

/** @type {ProxyHandler<Job>} */
const asJob = {
  get(job, name) {
    switch (name) {
      case "data":
      case "text":
      case "bytes":
        readPayload = true;
        break;
      case "Records":
        soughtRecords = true;
        break;
      case "toJSON":
        return job.toJSON ?? (() => fields(job));
    }
    return job[name];
  },
  ownKeys: (job) => Reflect.ownKeys(Object.isExtensible(job) ? { ...fields(job), ...Object.getOwnPropertyDescriptors(job) } : job),
  getOwnPropertyDescriptor(job, name) {
    const listedOnly = listed.includes(name) && !Object.hasOwn(job, name) && Object.isExtensible(job);
    return Reflect.getOwnPropertyDescriptor(listedOnly ? fields(job) : job, name);
  },
};

// A default function that was written for Lambda must not succeed with no records.
const refuseLambda = unsupported("message.Records", "build a default export for Lambda with --handler default");

/** @param {unknown} value */
function returned(value) {
  if (soughtRecords && !readPayload) refuseLambda();
  return value;
}

/** @param {any} e */
function thrown(e) {
  if (e instanceof guesthand.Outcome) throw e;
  if (soughtRecords && !readPayload) refuseLambda();
  throw discarded || e?.name === "UnrecoverableError" ? guesthand.permanent("", { cause: e }) : e;
}

/**
 * @param {(job: Job, token?: string, signal?: AbortSignal) => any} processor
 * @returns {guesthand.Handler}
 */
export default function (processor) {
  const takesSignal = processor.length > 2;
  runtime.afterPromise(returned, thrown);
  return (message) => {
    readPayload = soughtRecords = discarded = false;
    const job = new Proxy(/** @type {Job} */ (message), asJob);
    try {
      const value = takesSignal ? processor(job, undefined, new AbortController().signal) : processor(job);
      return typeof value?.then === "function" ? value : returned(value);
    } catch (e) {
      return thrown(e);
    }
  };
}

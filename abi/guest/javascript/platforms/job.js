// A processor for BullMQ can be a default function, like our own handlers, and no text tells them apart. So the message of
// every default function is also a job.
import { beginJob, fields, isFinal, listed, throwIfMoved } from "./members.js";
import { runJob, wasAdded } from "./processor.js";
import { runtime, unsupported } from "./runtime.js";
import { workers } from "./workers.js";

/** @typedef {import("./members.js").Job} Job */

let workersAtStart = 0;

// What the run has done so far.
let readAny = false;
let readPayload = false;
let soughtRecords = false;

/** @type {ProxyHandler<Job>} */
const asJob = {
  get(job, name) {
    readAny = true;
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
const refuseStarter = unsupported("a default export that only starts a Worker", "call that function at the top level");

/** @param {unknown} value */
function returned(value) {
  if (soughtRecords && !readPayload) refuseLambda();
  if (!readAny && workers.size > workersAtStart) refuseStarter();
  throwIfMoved();
  return value;
}

/** @param {any} e */
function thrown(e) {
  if (e instanceof guesthand.Outcome) throw e;
  if (soughtRecords && !readPayload) refuseLambda();
  throwIfMoved();
  throw isFinal(e) ? guesthand.permanent("", { cause: e }) : e;
}

/**
 * @param {(job: Job, token?: string, signal?: AbortSignal) => any} processor
 * @returns {guesthand.Handler}
 */
export default function (processor) {
  const takesSignal = processor.length > 2;
  workersAtStart = workers.size;
  runtime.afterPromise(returned, thrown);
  return (message) => {
    readAny = readPayload = soughtRecords = false;
    if (wasAdded()) return runJob(message, { processor: (job, ...rest) => processor(new Proxy(job, asJob), ...rest) });
    beginJob();
    const job = new Proxy(/** @type {Job} */ (message), asJob);
    try {
      const value = takesSignal ? processor(job, undefined, new AbortController().signal) : processor(job);
      return typeof value?.then === "function" ? value : returned(value);
    } catch (e) {
      return thrown(e);
    }
  };
}

// Runs a message as BullMQ's Worker runs a job: with its options, its events and its backoff.
import { claim } from "./duplicates.js";
import { beginJob, fields, isFinal, throwIfMoved } from "./members.js";
import { runtime, strict, unsupported } from "./runtime.js";

/**
 * @typedef {import("./members.js").Job} Job
 *
 * @typedef {object} Consumer A Worker, or only a processor.
 * @property {(job: Job, token?: string, signal?: AbortSignal) => unknown} processor
 * @property {{ settings?: { backoffStrategy?: Function } }} [opts]
 * @property {number} [limitUntil] The end of its rate limit.
 */

/** Queue.add writes this header. It has the job's id, timestamp and opts as JSON. */
export const jobHeader = "Bullmq-Job";
const jobAttribute = `header.${jobHeader}`;

export const wasAdded = () => guesthand.attribute(jobAttribute) !== undefined;

export const rateLimited = "bullmq:rateLimitExceeded";

/** @param {guesthand.Message} message @returns {{ id?: string, timestamp?: number, opts?: Record<string, any> }} */
function readHeader(message) {
  try {
    return { ...JSON.parse(message.header(jobHeader) ?? "{}") };
  } catch (cause) {
    throw guesthand.permanent(`the header ${jobHeader} is not JSON`, { cause });
  }
}

/**
 * Unlike a message, the job keeps its fields after the run, because listeners read them later.
 * @param {guesthand.Message} message @param {string} queueName @returns {Job}
 */
function newJob(message, queueName) {
  const job = Object.create(runtime.Message.prototype);
  const { id = message.id, timestamp = job.timestamp, opts = {} } = readHeader(message);
  if (opts.attempts > job.opts.attempts && message.failures + 1 === message.maxAttempts) {
    console.warn(`the job has attempts: ${opts.attempts}, but retry.max_attempts allows only ${message.maxAttempts}`);
  }
  const own = {
    ...fields(job), id, timestamp, queueName,
    opts: { ...opts, ...job.opts },
    delay: opts.delay ?? 0,
    priority: opts.priority ?? 0,
    deduplicationId: opts.deduplication?.id,
    processedOn: Date.now(),
    returnvalue: null,
    stacktrace: [],
  };
  Object.defineProperties(job, Object.getOwnPropertyDescriptors(own));
  return Object.defineProperty(job, "toJSON", { value: () => ({ ...job }) });
}

/**
 * Returns the milliseconds until the next attempt, -1 for none, or undefined for the queue's backoff.
 * @param {Job} job @param {unknown} error @param {Consumer} consumer @returns {Promise<number | undefined>}
 */
async function backoff(job, error, consumer) {
  if (isFinal(error)) return -1;
  if (!job.opts.backoff || job.attemptsMade >= job.opts.attempts) return undefined;
  const { type, delay = 0, jitter = 0 } = job.opts.backoff;
  if (type === "fixed" || type === "exponential") {
    const longest = type === "fixed" ? delay : delay * 2 ** (job.attemptsMade - 1);
    return Math.round(longest * (1 - jitter * Math.random()));
  }
  const strategy = consumer.opts?.settings?.backoffStrategy ??
    unsupported(`the backoff "${type}"`, "give the Worker settings.backoffStrategy");
  return strategy(job.attemptsMade, type, error, job);
}

/**
 * Returns what to throw for a processor's error.
 * @param {Job} job @param {any} error @param {Consumer} consumer
 */
async function fail(job, error, consumer) {
  throwIfMoved();
  if (error?.message === rateLimited) return guesthand.pause(rateLimited, Math.max(1, (consumer.limitUntil ?? 0) - Date.now()));
  job.attemptsMade++;
  job.failedReason = error?.message;
  job.stacktrace.push(error?.stack);
  const wait = await backoff(job, error, consumer);
  if (wait === -1 || job.attemptsMade >= job.opts.attempts) job.finishedOn = Date.now();
  await tell(consumer, "failed", job, error, "active");
  if (wait === undefined || error instanceof guesthand.Outcome) return error;
  return wait === -1 ? guesthand.permanent("", { cause: error }) : guesthand.retryAfter("", Math.max(1, wait), { cause: error });
}

/**
 * Emits an event and waits for its listeners, because a run that fails ends at once. Their errors do not change the outcome.
 * @param {any} consumer @param {string} event @param {unknown[]} args
 */
async function tell(consumer, event, ...args) {
  /** @type {Function[]} */
  const listeners = consumer.rawListeners?.(event) ?? [];
  await Promise.all(listeners.map(async (listener) => {
    try {
      await listener.apply(consumer, args);
    } catch (e) {
      console.error(`a listener for "${event}" failed:`, e);
    }
  }));
}

/** @param {Job} job @param {Consumer} consumer */
async function attempt(job, consumer) {
  const { updateProgress } = job;
  job.updateProgress = async (/** @type {unknown} */ progress) => {
    await updateProgress(progress);
    await tell(consumer, "progress", job, progress);
  };
  await tell(consumer, "active", job, "waiting");
  try {
    job.returnvalue = await consumer.processor(job, undefined, new AbortController().signal);
  } catch (e) {
    throw await fail(job, e, consumer);
  }
  throwIfMoved();
  job.attemptsMade++;
  job.finishedOn = Date.now();
  await tell(consumer, "completed", job, job.returnvalue, "active");
  return job.returnvalue;
}

/** @param {guesthand.Message} message @param {Consumer} consumer @param {string} queueName @returns {Promise<any>} */
export async function runJob(message, consumer, queueName = message.queue) {
  beginJob();
  const job = newJob(message, queueName);
  const release = claim(message, job);
  if (!release) return `not run: a duplicate of ${job.deduplicationId ?? job.id}`;
  try {
    return await attempt(job, consumer);
  } finally {
    release();
  }
}

/**
 * Is runJob for code that is certainly BullMQ's. There a returned Error or Response is a result like any other.
 * @type {typeof runJob}
 */
export async function runProcessor(message, consumer, queueName) {
  strict();
  const value = await runJob(message, consumer, queueName);
  return value instanceof Error || value instanceof Response ? {} : value;
}

/** @param {Consumer["processor"]} processor @returns {guesthand.Handler} */
export default (processor) => (message) => runProcessor(message, { processor });

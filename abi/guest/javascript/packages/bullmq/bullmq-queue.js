// BullMQ's Queue. An added job is a follow-up message.
import { declare, enqueue, sendsAtOnce, strict, unsupported } from "../../platforms/runtime.js";
import { hostQueue, workers } from "../../platforms/workers.js";
import { QueueBase, refuseMethods } from "./bullmq-base.js";
import { headers, jobOptions } from "./bullmq-options.js";
import { addSchedulerMethods, declareScheduler } from "./bullmq-schedulers.js";

/** @typedef {import("./bullmq-options.js").Options} Options */

class AddedJob {
  attemptsMade = 0;

  /** @param {Queue} queue @param {string} name @param {unknown} data @param {Options} [opts] */
  constructor(queue, name, data, opts) {
    this.name = name;
    this.data = data;
    this.queueName = queue.name;
    this.opts = jobOptions(queue.jobsOpts, opts);
    this.id = String(this.opts.jobId || crypto.randomUUID());
    this.timestamp = this.opts.timestamp || Date.now();
    this.delay = this.opts.delay ?? 0;
  }

  toJSON() {
    return { ...this };
  }
}
refuseMethods(AddedJob, "Job", {
  "a handler cannot follow an added job; use the host's API (docs/reference/api.md)": `waitUntilFinished getState isCompleted isFailed isActive isDelayed isWaiting
    remove promote retry changeDelay changePriority updateData updateProgress log`,
});

/** @param {AddedJob} job */
function messageOf(job) {
  const payload = JSON.stringify(job.data === undefined ? {} : job.data);
  const { sizeLimit, timestamp } = job.opts;
  if (sizeLimit && new TextEncoder().encode(payload).length > sizeLimit) {
    throw new Error(`The size of job ${job.name} exceeds the limit ${sizeLimit} bytes`);
  }
  const delay = Number(job.delay) + (timestamp && job.delay ? timestamp - Date.now() : 0);
  if (!Number.isFinite(delay)) throw new TypeError(`delay must be a number of milliseconds, not ${job.delay}`);
  return { queue: hostQueue(job.queueName), job: job.name || "default", payload, delay, headers: headers(job) };
}

/** The ids that one run has added, and that are certainly still taken. The first job with an id must be the one that runs. */
let added = { run: "", ids: new Set() };

/**
 * Returns the jobs that do not repeat an id of this run. The receiver drops the other duplicates.
 * @param {AddedJob[]} jobs @returns {{ fresh: AddedJob[], remember(): void }}
 */
function withoutRepeats(jobs) {
  const parent = guesthand.attribute("id");
  const run = `${parent} ${guesthand.attribute("deadline")}`;
  if (!parent || added.run !== run) added = { run, ids: new Set() };
  const { ids } = added;
  /** @type {Map<string, AddedJob>} */
  const firsts = new Map();
  const fresh = jobs.filter((job) => {
    if (!job.opts.jobId && !job.opts.deduplication) return true;
    const id = JSON.stringify([job.queueName, job.opts.jobId, job.opts.deduplication?.id]);
    return !ids.has(id) && !firsts.has(id) && firsts.set(id, job);
  });
  // A job that has left may end, and free its id, while this run goes on.
  const staysTaken = (/** @type {AddedJob} */ { opts }) =>
    !sendsAtOnce() || !(opts.deduplication || opts.removeOnComplete || opts.removeOnFail);
  return { fresh, remember: () => firsts.forEach((job, id) => staysTaken(job) && ids.add(id)) };
}

/** Sends all jobs, or none if one is invalid. @param {Queue} queue @param {AddedJob[]} jobs */
async function send(queue, jobs) {
  const messages = new Map(jobs.map((job) => [job, messageOf(job)]));
  const { fresh, remember } = withoutRepeats(jobs);
  await enqueue(fresh.map((job) => /** @type {ReturnType<typeof messageOf>} */ (messages.get(job))));
  remember();
  for (const job of jobs) queue.emit("waiting", job);
  return jobs;
}

export class Queue extends QueueBase {
  /** @param {string} name @param {Options} [opts] */
  constructor(name, opts) {
    super(name, opts);
    const queue = hostQueue(name);
    if (!guesthand.attribute("id")) declare({ kind: "sends", queue, name });
    /** @type {Options} */
    this.jobsOpts = opts?.defaultJobOptions ?? {};
  }

  get defaultJobOptions() {
    return { ...this.jobsOpts };
  }

  /** @param {string} name @param {unknown} data @param {Options} [opts] */
  async add(name, data, opts) {
    strict();
    const { repeat, ...others } = opts ?? {};
    if (repeat) {
      declareScheduler("option repeat", this.name, repeat.key ?? others.jobId ?? name, repeat, { name, data });
      return new AddedJob(this, name, data, others);
    }
    return (await send(this, [new AddedJob(this, name, data, opts)]))[0];
  }

  /** @param {{ name: string, data: unknown, opts?: Options }[]} jobs */
  async addBulk(jobs) {
    strict();
    return send(this, jobs.map(({ name, data, opts }) => new AddedJob(this, name, data, opts)));
  }

  /** @param {string} id @param {Options} repeat @param {{ name?: string, data?: unknown }} [template] */
  async upsertJobScheduler(id, repeat, template) {
    declareScheduler("Queue.upsertJobScheduler", this.name, id, repeat, template);
    return new AddedJob(this, template?.name ?? id, template?.data);
  }

  /** @param {number} ms */
  async rateLimit(ms) {
    const worker = workers.get(hostQueue(this.name)) ??
      unsupported("BullMQ's Queue.rateLimit without the queue's Worker", "throw guesthand.pause(reason, ms)")();
    worker.limitUntil = Date.now() + ms;
  }
}
addSchedulerMethods(Queue);
refuseMethods(Queue, "Queue", {
  "set limits for the handler (docs/sending/shared-limits.md)": `setGlobalConcurrency getGlobalConcurrency removeGlobalConcurrency
    setGlobalRateLimit getGlobalRateLimit removeGlobalRateLimit getRateLimitTtl removeRateLimitKey isMaxed`,
  "a handler can only add to a queue; use the host's API (docs/reference/api.md)": `getJob getJobs getJobState getJobLogs getJobCounts
    getJobCountByTypes getCountsPerPriority count getActive getActiveCount getWaiting getWaitingCount getDelayed
    getDelayedCount getPrioritized getPrioritizedCount getCompleted getCompletedCount getFailed getFailedCount
    getWaitingChildren getWaitingChildrenCount getDependencies getRanges getWorkers getWorkersCount getQueueEvents getMeta
    getVersion getMetrics exportPrometheusMetrics getDeduplicationJobId getDebounceJobId removeDeduplicationKey
    removeDebounceKey pause resume isPaused remove drain clean obliterate retryJobs promoteJobs trimEvents
    updateJobProgress addJobLog`,
});

// BullMQ drops a job that is added while another has its jobId or deduplication id. A follow-up message leaves later than
// Queue.add returns, or never, so here the receiver decides. A job is dropped only in favour of one that has run.
import { hex } from "./runtime.js";

/** @typedef {import("./members.js").Job} Job */

// Under another name, so that inspect does not take these calls for needs of the script.
const host = guesthand;

const hour = 3_600_000;
const longestKept = 30 * 24 * hour;
const busyDelay = 1000;

/**
 * Returns for how many milliseconds BullMQ would keep a job after this run. A limit on the number of jobs may remove it at
 * any time.
 * @param {Job} job
 */
function kept(job) {
  const removal = job.failedReason === undefined ? job.opts.removeOnComplete : job.opts.removeOnFail;
  if (!job.finishedOn) return 0;
  if (removal === undefined || removal === false) return longestKept;
  return removal?.count === undefined ? Math.min(longestKept, 1000 * (removal?.age ?? 0)) : 0;
}

/** Returns the time until which added jobs are duplicates of one that has just run. @param {Job} job */
function coveredUntil(job) {
  const { deduplication } = job.opts;
  if (deduplication?.ttl) return job.timestamp + deduplication.ttl;
  return (job.finishedOn ?? Date.now()) + (deduplication ? 0 : kept(job));
}

/** Lets one job with an id run at a time. @param {string} key @param {string} owner */
function lock(key, owner) {
  let locked;
  try {
    locked = host.kv.create(key, owner, { ttl: guesthand.remaining() + busyDelay });
  } catch (cause) {
    throw new Error("the options jobId and deduplication need kv, with room for their ids", { cause });
  }
  if (!locked && host.kv.getText(key) !== owner) throw guesthand.delay("a job with the same id is running", busyDelay);
}

/**
 * Returns a function to call after the job's run, or undefined if the job is a duplicate.
 * @param {guesthand.Message} message @param {Job} job
 */
export function claim(message, job) {
  const { jobId, deduplication } = job.opts;
  if (!jobId && !deduplication) return () => {};
  const identity = JSON.stringify([message.queue, deduplication ? [deduplication.id] : jobId]);
  const key = `bullmq-${hex(guesthand.digest("sha256", identity)).slice(0, 32)}`;
  const running = `${key}-running`;
  const owner = message.id;
  lock(running, owner);
  const last = JSON.parse(host.kv.getText(key) ?? "{}");
  const hasBegun = last.owner === owner || message.failures > 0 || message.state || message.header("Guesthand-Replays");
  if (!hasBegun && job.timestamp < last.until && job.timestamp > last.from) {
    host.kv.delete(running);
    console.info(`the job is not run, because the message ${last.owner} had the same id`);
    return undefined;
  }
  return () => {
    const until = coveredUntil(job);
    const from = deduplication?.ttl ? job.timestamp - deduplication.ttl : 0;
    const ttl = Math.max(0, until - Date.now()) + job.delay + hour; // its duplicates still have to arrive
    try {
      host.kv.put(key, JSON.stringify({ owner, from, until }), { ttl });
      host.kv.delete(running);
    } catch (e) { // the job has run, and a failure would repeat it
      console.error("could not store the job's id, so its duplicates may run:", e);
    }
  };
}

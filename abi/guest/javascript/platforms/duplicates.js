// BullMQ drops a job that is added while another has its jobId or deduplication id. An added job may be rolled back
// with its run, so here the receiver decides. A job is dropped only in favour of one that has run. The host may overrule or cut off
// a run, so it stores what becomes of the id, after its verdict.
import { hex } from "./runtime.js";

/** @typedef {import("./members.js").Job} Job */

// Under another name, so that inspect does not take these calls for needs of the script.
const host = guesthand;

const hour = 3_600_000;
const longestKept = 30 * 24 * hour;
const busyDelay = 1000;
const verdicts = /** @type {const} */ (["success", "retry", "dead"]);

/** @typedef {typeof verdicts[number]} Verdict */

/**
 * Returns for how many milliseconds BullMQ would keep a job after a verdict. A limit on the number of jobs may remove it at
 * any time.
 * @param {Job} job @param {Verdict} verdict
 */
function kept(job, verdict) {
  const removal = verdict === "success" ? job.opts.removeOnComplete : job.opts.removeOnFail;
  if (verdict === "retry") return 0;
  if (removal === undefined || removal === false) return longestKept;
  return removal?.count === undefined ? Math.min(longestKept, 1000 * (removal?.age ?? 0)) : 0;
}

/** Returns the time until which added jobs are duplicates of one that has just run. @param {Job} job @param {Verdict} verdict */
function coveredUntil(job, verdict) {
  const { deduplication } = job.opts;
  if (deduplication?.ttl) return job.timestamp + deduplication.ttl;
  return (job.finishedOn ?? Date.now()) + (deduplication ? 0 : kept(job, verdict));
}

/**
 * Plans a change after a verdict. The call's name is computed, because inspect looks for such names too.
 * @param {"put" | "expire"} change @param {{ target: string, body: string, ms?: number }} options
 */
const after = (change, options) => host.call(`kv_${change}_after`, options);

/** Tells the host what to store for the job's id after each verdict. @param {string} key @param {string} owner @param {Job} job */
function plan(key, owner, job) {
  const { deduplication } = job.opts;
  const from = deduplication?.ttl ? job.timestamp - deduplication.ttl : 0;
  for (const verdict of verdicts) {
    const until = coveredUntil(job, verdict);
    const ms = Math.max(0, until - Date.now()) + job.delay + hour; // its duplicates still have to arrive
    after("put", { target: `${verdict} ${key}`, body: JSON.stringify({ owner, from, until }), ms });
  }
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
  try {
    plan(key, owner, job);
    after("expire", { target: `${verdicts} ${running}`, body: owner });
  } catch (cause) {
    host.kv.delete(running);
    throw new Error("this host cannot keep the job's id; upgrade it", { cause });
  }
  return () => plan(key, owner, job); // with the time of the job's end
}

// Translates the options of Queue.add. The receiver applies most of them: see processor.js and duplicates.js.
import { jobHeader } from "../../platforms/processor.js";
import { unsupported } from "../../platforms/runtime.js";

/** @typedef {Record<string, any>} Options */

export const useSchedule = "add a schedule to the configuration (docs/sending/schedules.md)";
const useDebounce = "set debounce for the handler (docs/sending/unique-and-debounced.md)";

const remedies = {
  repeat: useSchedule,
  parent: "there are no flows",
  lifo: "use priorities",
  group: "use a fair queue (docs/sending/fair-queues.md)",
  "deduplication.extend": useDebounce,
  "deduplication.replace": useDebounce,
  "deduplication.keepLastIfActive": useDebounce,
};

/** Throws BullMQ's own errors for the ids that it refuses. @param {unknown} given */
function checkJobId(given) {
  const id = String(given);
  if (id === "0" || id.startsWith("0:")) throw new Error("JobId cannot be '0' or start with 0:");
  if (`${parseInt(id, 10)}` === given) throw new Error("Custom Id cannot be integers");
  if (id.includes(":") && id.split(":").length !== 3) throw new Error("Custom Id cannot contain :");
}

/**
 * Returns a job's options in their usual form, or throws if one cannot be kept.
 * @param {Options} defaults @param {Options} [own] @returns {Options}
 */
export function jobOptions(defaults, own) {
  /** @type {Options} */
  const opts = { attempts: 0, ...defaults, ...own, jobId: own?.jobId };
  opts.deduplication ??= opts.debounce;
  if (typeof opts.backoff === "number") opts.backoff = { type: "fixed", delay: opts.backoff };
  for (const [path, remedy] of Object.entries(remedies)) {
    if (path.split(".").reduce((value, key) => value?.[key], opts)) unsupported(`BullMQ's option ${path}`, remedy)();
  }
  if (opts.jobId) checkJobId(opts.jobId);
  if (opts.deduplication && !opts.deduplication.id) throw new Error("Deduplication id must be provided");
  if (opts.deduplication && opts.jobId) unsupported("BullMQ's option jobId together with deduplication", "give only one")();
  return opts;
}

/** Not every broker takes other letters in a header. @param {unknown} value */
const asciiJSON = (value) =>
  JSON.stringify(value).replace(/[^ -~]/g, (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @param {{ id: string, timestamp: number, opts: Options }} job @returns {Record<string, string>} */
export const headers = ({ id, timestamp, opts }) => ({
  [jobHeader]: asciiJSON({ id, timestamp, opts }),
  "Guesthand-Max-Attempts": String(Math.min(1_000_000, Math.max(1, opts.attempts ?? 0))),
  // In BullMQ, no priority comes before a job that has none.
  ...(opts.priority > 1 && { "Guesthand-Priority": "low" }),
});

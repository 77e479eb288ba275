// BullMQ's job schedulers and repeatable jobs. Each instance would add their jobs again, so a schedule of the host does that. The
// application's start only declares them, and `guesthand check` and `guesthand status` object to one without a schedule.
import { declare, unsupported } from "../../platforms/runtime.js";
import { hostQueue } from "../../platforms/workers.js";
import { useSchedule } from "./bullmq-options.js";

/** @typedef {import("./bullmq-options.js").Options} Options */

const mostPayload = 2000; // characters that certainly fit into a declaration

/** A job must not succeed after it has changed a scheduler in vain. @param {string} what */
function onlyAtStart(what) {
  if (guesthand.attribute("id")) unsupported(`BullMQ's ${what} in a job`, useSchedule)();
}

/**
 * @param {string} what The method or option.
 * @param {string} queueName @param {string} id @param {Options} repeat @param {{ name?: string, data?: unknown }} [template]
 */
export function declareScheduler(what, queueName, id, repeat, { name = id, data = {} } = {}) {
  onlyAtStart(what);
  const payload = JSON.stringify(data);
  const fits = payload.length <= mostPayload;
  const lost = ["limit", "startDate", "endDate", "immediately", "offset"].filter((option) => repeat[option]);
  const told = declare({
    kind: "periodic", name: String(id), queue: hostQueue(queueName), job: name, payload: fits ? payload : "",
    cron: repeat.pattern ?? repeat.cron, every: Number(repeat.every ?? 0) / 1000, timezone: repeat.tz,
    note: [!fits && "add the job's data as payload", lost.length && `a schedule has no ${lost.join(", ")}`].filter(Boolean).join("; "),
  });
  if (!told) unsupported(`BullMQ's ${what}`, useSchedule)();
}

/** Applications often remove their old schedulers at the start. There are none here. */
const answers = {
  getJobSchedulers: () => [], getRepeatableJobs: () => [], getJobScheduler: () => undefined, getJobSchedulersCount: () => 0,
  removeJobScheduler: () => false, removeRepeatable: () => false, removeRepeatableByKey: () => false,
};

/** @param {Function} Queue */
export function addSchedulerMethods(Queue) {
  for (const [method, answer] of Object.entries(answers)) {
    Queue.prototype[method] = async () => {
      onlyAtStart(`Queue.${method}`);
      return answer();
    };
  }
}

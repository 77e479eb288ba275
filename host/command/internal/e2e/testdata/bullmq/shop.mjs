// An application that notes what its jobs and listeners see. It runs on BullMQ and in a handler.
import { DelayedError, Queue, UnrecoverableError, Worker } from "bullmq";

const connection = { url: process.env.REDIS_URL };
const names = { orders: "{Orders}", steps: "orderSteps" };
export const orders = new Queue(names.orders, { connection });
export const steps = new Queue(names.steps, { connection, defaultJobOptions: { attempts: 3, backoff: 20 } });
export const workers = [];

const note = (...words) => console.log(`<${words.join(" ")}>`);

async function order(job) {
  switch (job.name) {
    case "Place order":
      await steps.addBulk(["flaky", "broken", "hopeless", "moves", "limited"].map((name) => ({ name, data: { n: 0 } })));
      await steps.add("broken", { n: 1 }, { attempts: 1 });
      await steps.add("broken", { n: 2 }, { backoff: { type: "never" } });
      await steps.add("late", undefined, { delay: 200, priority: 5 });
      for (const n of [1, 2]) await steps.add("kept", { n }, { jobId: "kept-ü" });
      await steps.add("removed", { n: 1 }, { jobId: "removed", removeOnComplete: true });
      await steps.add("throttled", { n: 1 }, { deduplication: { id: "t", ttl: 3_600_000 } });
      await steps.add("single", { n: 1 }, { deduplication: { id: "s" } });
      throw new Error("after-adding");
    case "again":
      await steps.add(job.data.name, { n: 3 }, job.data.opts);
  }
}

async function step(job, token) {
  note("run", job.queueName, job.name, job.data.n, job.attemptsMade, job.opts.attempts, job.opts.jobId === job.id);
  const { name, data, opts } = job;
  if (name === "broken" || (name === "flaky" && job.attemptsMade === 0)) throw new Error("no");
  if (name === "hopeless") throw new UnrecoverableError("never");
  if (name === "late") return Date.now() - job.timestamp >= 200;
  if (data.n === 0 && name === "moves") {
    await job.updateData({ n: 1 });
    await job.moveToDelayed(Date.now() + 50, token);
    throw new DelayedError();
  }
  if (data.n === 0 && name === "limited") {
    await job.updateData({ n: 1 });
    await steps.rateLimit(50);
    throw Worker.RateLimitError();
  }
  if (data.n === 1 && name === "single") {
    const { timestamp } = await steps.add(name, { n: 2 }, opts);
    while (Date.now() <= timestamp) await new Promise(setImmediate); // a job from its last millisecond is not a duplicate
  }
  await job.updateProgress(50);
  return "done";
}

async function main() {
  await new Promise((resume) => setTimeout(resume, 5));
  const settings = { backoffStrategy: () => -1 };
  workers.push(new Worker(orders.name, order, { connection }), new Worker(steps.name, step, { connection, settings }));
  for (const worker of workers) {
    worker.on("progress", (job, progress) => note("progress", job.name, progress));
    worker.on("completed", (job, result) => note("completed", job.name, job.attemptsMade, result));
    worker.on("failed", (job, e) => note("failed", job.name, job.attemptsMade, job.failedReason, e.name, job.finishedOn > 0));
  }
}

main();

// A processor for BullMQ, written for a worker process. TestWorkerApplications describes it.
import * as Sentry from "@sentry/node";
import Redis from "ioredis";
import pg from "pg";

Sentry.init({ dsn: process.env.SENTRY_DSN });
const pool = new pg.Pool({ connectionString: "postgres://main" });
const redis = new Redis(process.env.REDIS_URL);
await pool.query("INSERT INTO starts VALUES ($1)", [await redis.ping()]);

/** @type {number[]} */
const events = [];
let flushes = 0;
let uncounted = 0;

setInterval(async () => {
  if (events.length) await pool.query("INSERT INTO events SELECT unnest($1::int[])", [events.splice(0)]);
  flushes++;
}, 100);

setInterval(() => {
  redis.incrby("counted", uncounted);
  uncounted = 0;
}, 1800_000).unref();

process.on("SIGTERM", async () => {
  await pool.query("INSERT INTO stops VALUES (1)");
  process.exit(0);
});

/** @param {{data: {n: number}}} job */
export default async function (job) {
  const { n } = job.data;
  await redis.incr("runs");
  await pool.query("INSERT INTO work VALUES ($1)", [n]);
  events.push(n);
  uncounted++;
  if (n >= 0) return;
  for (const seen = flushes; flushes < seen + 2; ) await new Promise((wake) => setTimeout(wake, 20));
  await pool.query("INSERT INTO work VALUES ($1)", [n]);
  Sentry.captureMessage("a negative number");
  throw new Error("rolled back");
}

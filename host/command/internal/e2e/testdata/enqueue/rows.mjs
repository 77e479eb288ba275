// A job commits a row and adds a job for it, 200 times. Its next run skips the rows that exist.
import { Queue, Worker } from "bullmq";
import pg from "pg";

const { DATABASE_URL, REDIS_URL, SERVER, SEED } = process.env;
const connection = { url: REDIS_URL };
const pool = new pg.Pool({ connectionString: DATABASE_URL });
const followUps = new Queue("followups", { connection });

new Worker("rows", async () => {
  for (let n = 1; n <= 200; n++) {
    const { rowCount } = await pool.query("INSERT INTO items VALUES ($1) ON CONFLICT DO NOTHING", [n]);
    if (!rowCount) continue;
    await followUps.add("follow", { n });
    await (await fetch(`${SERVER}/${n}`)).text();
  }
}, { connection, maxStalledCount: 0 });

new Worker("followups", async (job) => {
  await pool.query("INSERT INTO followups VALUES ($1, $2) ON CONFLICT DO NOTHING", [job.data.n, job.id]);
}, { connection });

if (SEED) await new Queue("rows", { connection }).add("rows", {});

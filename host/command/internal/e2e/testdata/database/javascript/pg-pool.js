import assert from "node:assert";
import pg from "pg";
import { handler } from "./scenario.js";
import { steps } from "./with-pg.js";

export default await handler({
  ...steps,
  async connect() {
    const pool = new pg.Pool({ connectionString: "postgres://main" });
    (await pool.connect()).release();
    return pool;
  },
  async transaction(pool, work) {
    const client = await pool.connect();
    await steps.transaction(client, work).finally(() => client.release());
  },
  async more(pool) {
    const results = await Promise.all([1, 2, 3].map((n) => pool.query("SELECT $1::int AS n", [n])));
    assert.strictEqual(results.map((r) => r.rows[0].n).join(), "1,2,3");
  },
});

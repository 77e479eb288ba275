// sendTx with each library. The Go test names the database in the environment, for a role with the documented rights.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client } from "guesthand/client";
import connect from "knex";
import pg from "pg";

const jobs = new Client();
const knex = connect({ client: "pg", connection: process.env.DATABASE_URL });
const owner = new pg.Pool({ connectionString: process.env.OWNER_URL });
after(() => Promise.all([knex.destroy(), owner.end()]));

async function stored(key) {
  const text = "SELECT queue, headers -> 'Guesthand-Priority' ? 'high' AS high FROM guesthand.messages WHERE key = $1";
  return (await owner.query(text, [key])).rows;
}

for (const [key, adapt] of Object.entries({
  "knex": (trx) => trx,
  "knex's raw": (trx) => (text, values) => trx.raw(text, values),
  "knex's rows": (trx) => async (text, values) => (await trx.raw(text, values)).rowCount,
})) {
  test(key, async () => {
    const message = { job: "urgent", payload: "?", key, delay: 3_600_000 };
    const undone = await knex.transaction();
    await jobs.sendTx(adapt(undone), "renamed", message);
    await undone.rollback();
    assert.deepEqual(await stored(key), []);
    await knex.transaction(async (trx) => {
      assert.ok(!(await jobs.sendTx(adapt(trx), "renamed", message)).duplicate);
      assert.ok((await jobs.sendTx(adapt(trx), "In Tables", message)).duplicate);
      await assert.rejects(jobs.sendTx(adapt(trx), "nowhere", message), { code: "not_found" });
    });
    assert.deepEqual(await stored(key), [{ queue: "In Tables", high: true }]);
  });
}

test("a pool is refused", async () => {
  for (const pool of [knex, owner]) {
    await assert.rejects(jobs.sendTx(pool, "renamed", { job: "urgent", key: "js-pool" }), { code: "invalid", message: /not a pool/ });
  }
  assert.deepEqual(await stored("js-pool"), []);
});

test("a message's own priority stands", async () => {
  const message = { job: "urgent", key: "js-low", delay: 3_600_000, headers: { "guesthand-priority": "low" } };
  await knex.transaction((trx) => jobs.sendTx(trx, "renamed", message));
  assert.deepEqual(await stored("js-low"), [{ queue: "In Tables", high: false }]);
});

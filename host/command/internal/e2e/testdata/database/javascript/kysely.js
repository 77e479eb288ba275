import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { handler } from "./scenario.js";

export default await handler({
  async connect() {
    const pool = new pg.Pool({ connectionString: "postgres://main" });
    (await pool.connect()).release();
    return new Kysely({ dialect: new PostgresDialect({ pool }) });
  },
  product: async (db, id) => (await db.selectFrom("products").select("name").where("id", "=", id).execute())[0].name,
  insert: (db, o) => db.insertInto("orders").values({ ...o, doc: JSON.stringify(o.doc) }).execute(),
  read: (db, ref) => db.selectFrom("orders").selectAll().where("ref", "=", ref).executeTakeFirst(),
  state: (e) => e.code,
  async transaction(db, work) {
    const tx = await db.startTransaction().execute();
    try {
      await work(tx);
    } catch (e) {
      await tx.rollback().execute();
      throw e;
    }
    await tx.commit().execute();
  },
  async nested(tx, work) {
    const inner = await tx.savepoint("a").execute();
    try {
      await work(inner);
    } catch (e) {
      await inner.rollbackToSavepoint("a").execute();
      throw e;
    }
    await inner.releaseSavepoint("a").execute();
  },
});

import pgPromise from "pg-promise";
import { handler } from "./scenario.js";

export default await handler({
  async connect() {
    const db = pgPromise()("postgres://main");
    (await db.connect()).done();
    return db;
  },
  product: async (db, id) => (await db.one("SELECT name FROM products WHERE id = $1", id)).name,
  insert: (db, o) => db.none("INSERT INTO orders (${this:name}) VALUES (${this:csv})", o),
  read: (db, ref) => db.one("SELECT * FROM orders WHERE ref = $1", ref),
  state: (e) => e.code,
  transaction: (db, work) => db.tx(work),
  nested: (tx, work) => tx.tx(work),
});

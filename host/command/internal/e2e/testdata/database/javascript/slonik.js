import { createPool, sql } from "slonik";
import { handler } from "./scenario.js";

export default await handler({
  asksAtConnect: true,
  connect: () => createPool("postgres://main"),
  product: (db, id) => db.oneFirst(sql.unsafe`SELECT name FROM products WHERE id = ${id}`),
  insert: (db, o) =>
    db.query(sql.unsafe`INSERT INTO orders VALUES (${o.ref}, ${sql.jsonb(o.doc)}, ${sql.array(o.tags, "text")},
      ${o.total}, ${sql.timestamp(o.at)}, ${o.note}, ${sql.binary(o.data)})`),
  async read(db, ref) {
    const row = await db.one(sql.unsafe`SELECT ref, doc, tags, total::text, at, note, data FROM orders WHERE ref = ${ref}`);
    return { ...row, at: new Date(row.at) };
  },
  state: (e) => e.cause.code,
  transaction: (db, work) => db.transaction(work),
  nested: (tx, work) => tx.transaction(work),
});

import knex from "knex";
import { handler } from "./scenario.js";

export default await handler({
  connect: async () => knex({ client: "pg", connection: "postgres://main" }),
  product: async (db, id) => (await db("products").where({ id }).first()).name,
  insert: (db, o) => db("orders").insert(o),
  read: (db, ref) => db("orders").where({ ref }).first(),
  state: (e) => e.code,
  transaction: (db, work) => db.transaction(work),
  nested: (tx, work) => tx.transaction(work),
});

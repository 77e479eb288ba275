import { DataSource, EntitySchema } from "typeorm";
import { handler } from "./scenario.js";

const products = new EntitySchema({
  name: "products",
  columns: { id: { type: "integer", primary: true }, name: { type: "text" } },
});
const orders = new EntitySchema({
  name: "orders",
  columns: {
    ref: { type: "text", primary: true },
    doc: { type: "jsonb" },
    tags: { type: "text", array: true },
    total: { type: "numeric" },
    at: { type: "timestamptz" },
    note: { type: "text", nullable: true },
    data: { type: "bytea" },
  },
});
const source = new DataSource({ type: "postgres", url: "postgres://main", entities: [products, orders] });

export default await handler({
  asksAtConnect: true,
  connect: async () => (await source.initialize()).manager,
  product: async (db, id) => (await db.findOneBy(products, { id })).name,
  insert: (db, o) => db.insert(orders, o),
  read: (db, ref) => db.findOneBy(orders, { ref }),
  state: (e) => e.code,
  transaction: (db, work) => db.transaction(work),
  nested: (tx, work) => tx.transaction(work),
});

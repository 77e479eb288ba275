// The steps for drizzle, on any of its drivers.
import { eq } from "drizzle-orm";
import { customType, integer, jsonb, numeric, pgTable, text, timestamp } from "drizzle-orm/pg-core";

const products = pgTable("products", { id: integer(), name: text() });
const orders = pgTable("orders", {
  ref: text(),
  doc: jsonb(),
  tags: text().array(),
  total: numeric(),
  at: timestamp({ withTimezone: true }),
  note: text(),
  data: customType({ dataType: () => "bytea" })(),
});

export const steps = {
  product: async (db, id) => (await db.select().from(products).where(eq(products.id, id)))[0].name,
  insert: (db, o) => db.insert(orders).values(o),
  read: async (db, ref) => (await db.select().from(orders).where(eq(orders.ref, ref)))[0],
  state: (e) => e.cause.code,
  transaction: (db, work) => db.transaction(work),
  nested: (tx, work) => tx.transaction(work),
};

// This handler reads a price and writes an order, with pg.
import pg from "pg";

const db = new pg.Client("postgres://main");
await db.connect();

export default async function (message: guesthand.Message): Promise<void> {
  const { rows } = await db.query("SELECT name, price FROM products WHERE id = $1", [7]);
  const { name, price } = rows[0];
  await db.query("INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)", [message.id, name, 2 * price]);
}

// Reads a price with a prepared statement of pg, and reports it. The log shows how many runs the memory has had.
import pg from "pg";

const pool = new pg.Pool({ connectionString: "postgres://main" });
let runs = 0;

/**
 * @param {{ json(): { id: number } }} message
 * @returns {Promise<string>}
 */
export default async function (message) {
  console.log(`earlier runs: ${runs++}`);
  const { rows } = await pool.query({ name: "price", text: "SELECT cents, owner FROM prices WHERE id = $1" }, [message.json().id]);
  await pool.query("INSERT INTO sales VALUES ($1)", [crypto.randomUUID()]);
  await fetch(`${process.env.URL}`, { method: "POST", body: "sold", headers: { "X-Key": `${process.env.KEY}` } });
  return String(rows[0].cents);
}

import pg from "pg";
import postgres from "postgres";

const pool = new pg.Pool({ host: "main" });
const sql = postgres({ host: "main" });
const values = "SELECT $1::int8 n, 1.50 price, '2026-07-01 12:00Z'::timestamptz due, '\\x00ff'::bytea raw, ARRAY[1, 2] list";

export default async function () {
  return [
    `pg: ${JSON.stringify((await pool.query(values, [7])).rows)}`,
    `postgres: ${JSON.stringify(await sql.unsafe(values, [7]))}`,
    `error: ${await pool.query("SELECT 1/0").catch((e) => e.code)}`,
  ].join("\n");
}

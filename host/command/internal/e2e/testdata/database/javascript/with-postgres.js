// The steps for postgres.js, whose versions 3 and 4 use their sockets in different ways.
import assert from "node:assert";

export const steps = (postgres) => ({
  async connect() {
    const sql = postgres("postgres://main");
    (await sql.reserve()).release();
    return sql;
  },
  product: async (sql, id) => (await sql`SELECT name FROM products WHERE id = ${id}`)[0].name,
  insert: (sql, o) => sql`INSERT INTO orders ${sql(o)}`,
  read: async (sql, ref) => (await sql`SELECT * FROM orders WHERE ref = ${ref}`)[0],
  state: (e) => e.code,
  transaction: (sql, work) => sql.begin(work),
  nested: (sql, work) => sql.savepoint(work),
  async more(sql) {
    const sizes = [];
    for await (const rows of sql`SELECT generate_series(1, 5)`.cursor(2)) sizes.push(rows.length);
    assert.strictEqual(sizes.join(), "2,2,1");
    const results = await Promise.all([1, 2].map((n) => sql`SELECT repeat('ü', ${n * 50_000}::int) AS text`));
    assert.strictEqual(results.map(([row]) => row.text.length).join(), "50000,100000");
    await assert.rejects(postgres("postgres://main?sslmode=require")`SELECT 1`, /leave TLS to the host/);
  },
});

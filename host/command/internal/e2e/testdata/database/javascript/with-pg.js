// The steps for a Client of pg, which a Pool also has.
async function within(client, work, begin, commit, rollback) {
  await client.query(begin);
  try {
    await work(client);
  } catch (e) {
    await client.query(rollback);
    throw e;
  }
  await client.query(commit);
}

export const steps = {
  product: async (db, id) => (await db.query("SELECT name FROM products WHERE id = $1", [id])).rows[0].name,
  insert: (db, o) =>
    db.query({ name: "insert", text: "INSERT INTO orders VALUES ($1, $2, $3, $4, $5, $6, $7)" }, Object.values(o)),
  read: async (db, ref) => (await db.query("SELECT * FROM orders WHERE ref = $1", [ref])).rows[0],
  state: (e) => e.code,
  transaction: (client, work) => within(client, work, "BEGIN", "COMMIT", "ROLLBACK"),
  nested: (client, work) => within(client, work, "SAVEPOINT a", "RELEASE a", "ROLLBACK TO a"),
};

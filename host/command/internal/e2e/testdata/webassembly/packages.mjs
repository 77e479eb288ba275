// The result must be the same as in Node.
import { argon2id, bcrypt } from "hash-wasm";
import initSql from "sql.js";

const { Database } = await initSql();

export default async () => {
  const secret = { password: "tea", salt: new Uint8Array(16) };
  const db = new Database();
  db.create_function("twice", (n) => 2 * n);
  return [
    await bcrypt({ ...secret, costFactor: 4 }),
    await argon2id({ ...secret, parallelism: 1, iterations: 2, memorySize: 4096, hashLength: 32 }),
    db.exec("SELECT twice(21)")[0].values,
  ].join("\n");
};

import assert from "node:assert";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import pg from "pg";
import copy from "pg-copy-streams";
import Cursor from "pg-cursor";
import QueryStream from "pg-query-stream";
import { handler } from "./scenario.js";
import { steps } from "./with-pg.js";

export default await handler({
  ...steps,
  async connect() {
    const client = new pg.Client("postgres://main");
    await client.connect();
    return client;
  },
  async more(client) {
    const cursor = client.query(new Cursor("SELECT generate_series(1, $1::int) AS n", [3]));
    assert.deepStrictEqual([await cursor.read(2), await cursor.read(2)], [[{ n: 1 }, { n: 2 }], [{ n: 3 }]]);
    await cursor.close();
    const stream = client.query(new QueryStream("SELECT generate_series(1, 250)"));
    assert.strictEqual((await stream.toArray()).length, 250);

    const lines = Array.from({ length: 100 }, (_, i) => `${i}${"ü".repeat(1000)}\n`); // more than a socket holds
    await client.query("CREATE TEMPORARY TABLE lines (line text)");
    await pipeline(Readable.from(lines), client.query(copy.from("COPY lines FROM STDIN")));
    const copied = await client.query(copy.to("COPY lines TO STDOUT")).toArray();
    assert.strictEqual(Buffer.concat(copied).toString(), lines.join(""));
    await client.query("DROP TABLE lines");

    const secure = new pg.Client("postgres://main?sslmode=verify-full");
    await assert.rejects(secure.connect(), /leave TLS to the host/);
  },
});

// Moves rows of 16 KiB. The payload is a way and the number of rows. The result is how many have arrived.
import { Buffer } from "node:buffer";
import { pipeline } from "node:stream/promises";
import pg from "pg";
import { from, to } from "pg-copy-streams";
import QueryStream from "pg-query-stream";
import postgres from "postgres3";

const url = "postgres://main";
const width = 16 << 10;

/** @returns {Promise<pg.Client>} */
async function connect() {
  const db = new pg.Client(url);
  await db.connect();
  return db;
}

/** It pauses after the first part, so the others must wait. @param {AsyncIterable<Buffer>} parts @returns {Promise<number>} */
async function count(parts) {
  let size = 0;
  for await (const part of parts) {
    if (size === 0) await new Promise((wake) => setTimeout(wake, 20));
    size += part.length;
  }
  return size / width;
}

/** @param {Iterable<Buffer> | AsyncIterable<Buffer>} lines @returns {Promise<number>} */
async function copyIn(lines) {
  const copy = (await connect()).query(from("COPY lines FROM STDIN"));
  await pipeline(lines, copy);
  return copy.rowCount;
}

/** @type {Record<string, (query: string, rows: number) => Promise<number>>} */
const ways = {
  async rows(query) {
    let size = 0;
    for await (const row of (await connect()).query(new QueryStream(query))) size += row.repeat.length + 1;
    return size / width;
  },
  out: async (query) => count((await connect()).query(to(`COPY (${query}) TO STDOUT`))),
  in: (query, rows) => copyIn(Array(rows).fill(Buffer.from("x".repeat(width - 1) + "\n"))),
  pipe: async (query) => copyIn((await connect()).query(to(`COPY (${query}) TO STDOUT`))),
  postgres: async (query) => count(await postgres(url).unsafe(`COPY (${query}) TO STDOUT`).readable()),
};

/** @param {guesthand.Message} message @returns {Promise<number>} */
export default function (message) {
  const [way, rows] = message.text.split(" ");
  return ways[way](`SELECT repeat('x', ${width - 1}) FROM generate_series(1, ${rows})`, Number(rows));
}

// Sends by an INSERT into the tables of a postgres broker.

/** @import * as api from "../client" */
/** @import { Message } from "./wire.cjs" */

const { ClientError } = require("./errors.cjs");
const { newId } = require("./wire.cjs");

/**
 * @param {api.Transaction} transaction
 * @param {string} text
 * @param {string[]} values
 */
async function countRows(transaction, text, values) {
  const rows = typeof transaction === "function" ? await transaction(text, values) : (await transaction.query(text, values)).rowCount;
  if (typeof rows === "number") return rows;
  throw new ClientError("invalid", "sendTx needs a client of pg, or a function that returns the number of rows");
}

/**
 * @param {api.Transaction} transaction
 * @param {{schema: string, queue: string, wire: Message, delay: number}} message
 * @returns {Promise<api.Sent>}
 */
async function insert(transaction, { schema, queue, wire, delay }) {
  const quoted = `"${schema.replaceAll('"', '""')}"`;
  const id = wire.id || newId();
  const headers = JSON.stringify(wire.priority ? { ...wire.headers, "Guesthand-Priority": [wire.priority] } : (wire.headers ?? {}));
  // All values are text, which every driver passes on unchanged.
  const statement = `INSERT INTO ${quoted}.messages (queue, job, id, key, headers, payload, run_at)
    SELECT queue, $1::text, $2::text, nullif($3::text, ''), $4::text::jsonb, decode($5::text, 'base64'),
      clock_timestamp() + greatest($6::text::float8, 0) * interval '1 ms' FROM ${quoted}.queues WHERE queue = $7::text`;
  const values = [wire.job, id, wire.key ?? "", headers, wire.payload_base64, String(delay), queue];
  if (await countRows(transaction, statement, values)) return { queue, id, duplicate: false };
  if (await countRows(transaction, `SELECT 1 FROM ${quoted}.queues WHERE queue = $1::text`, [queue])) {
    return { queue, id: "", duplicate: true };
  }
  throw new ClientError("not_found", `schema ${quoted} has no queue "${queue}"; a host creates it at its start`);
}

module.exports = { insert };

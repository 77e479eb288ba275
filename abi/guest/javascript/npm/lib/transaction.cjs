// Sends by an INSERT into the tables of a postgres broker.

/** @import * as api from "../client" */
/** @import { Message } from "./wire.cjs" */

const { ClientError } = require("./errors.cjs");
const { stamp } = require("./wire.cjs");

/** @param {api.Transaction} transaction */
function isKnex(transaction) {
  return typeof transaction === "function" && "raw" in transaction;
}

/** @param {api.Transaction} transaction */
function refusePool(transaction) {
  const { isTransaction, idleCount } = Object(transaction);
  if (isKnex(transaction) ? !isTransaction : idleCount !== undefined) {
    throw new ClientError("invalid", "sendTx needs your transaction, not a pool, which would send the message even if you roll back");
  }
}

/**
 * @param {api.Transaction} transaction
 * @param {string} statement
 * @param {string[]} values
 */
async function countRows(transaction, statement, values) {
  // knex wants a question mark for each value, also if the caller's function uses it. The server skips the comment.
  const text = `${statement} /* ${"? ".repeat(values.length)}*/`;
  const { raw, query } = Object(transaction);
  const run = isKnex(transaction) ? raw : typeof transaction === "function" ? transaction : query;
  const answer = typeof run === "function" ? await run.call(transaction, text, values) : undefined;
  const rows = typeof answer === "number" ? answer : answer?.rowCount;
  if (typeof rows === "number") return rows;
  throw new ClientError("invalid", "sendTx needs a client of pg, a transaction of knex, or a function that returns the number of rows");
}

/**
 * Only in this spelling does a priority count, and take the place of the job's.
 * @param {Message} wire
 */
function headersOf(wire) {
  const priority = "Guesthand-Priority";
  const entries = Object.entries(wire.headers ?? {}).map(([name, values]) => [/^guesthand-priority$/i.test(name) ? priority : name, values]);
  if (wire.priority) entries.push([priority, [wire.priority]]);
  return JSON.stringify(Object.fromEntries(entries));
}

/**
 * @param {api.Transaction} transaction
 * @param {{schema: string, queue: string, wire: Message, delay: number}} message
 * @returns {Promise<api.Sent>}
 */
async function insert(transaction, { schema, queue, wire, delay }) {
  refusePool(transaction);
  const quoted = `"${schema.replaceAll('"', '""')}"`;
  const { id, ticket } = stamp(wire);
  // The queue is the one with this name in the tables, or else the only one with this name in a host's configuration.
  // to_jsonb reads columns that an older schema lacks.
  const theQueue = `${quoted}.queues q WHERE q.queue = m.queue OR (to_jsonb(q) ->> 'name' = m.queue AND NOT EXISTS (
    SELECT FROM ${quoted}.queues o WHERE o.queue <> q.queue AND m.queue IN (o.queue, to_jsonb(o) ->> 'name')))`;
  // All values are text, which every driver passes on unchanged.
  const statement = `INSERT INTO ${quoted}.messages (queue, job, id, key, headers, payload, run_at)
    SELECT q.queue, m.job, $2::text, nullif($3::text, ''), jsonb_strip_nulls(jsonb_build_object('Guesthand-Priority',
        coalesce(to_jsonb(q) -> 'priorities' -> m.job, to_jsonb(q) -> 'priorities' -> ''))) || $4::text::jsonb,
      decode($5::text, 'base64'), clock_timestamp() + greatest($6::text::float8, 0) * interval '1 ms'
    FROM (VALUES ($1::text, $7::text)) m (job, queue), ${theQueue}`;
  const values = [wire.job, id, wire.key ?? "", headersOf(wire), wire.payload_base64, String(delay), queue];
  if (await countRows(transaction, statement, values)) return { queue, id, job: wire.job, ticket, duplicate: false };
  if (await countRows(transaction, `SELECT 1 FROM (VALUES ($1::text)) m (queue), ${theQueue}`, [queue])) {
    return { queue, id: "", duplicate: true };
  }
  throw new ClientError("not_found",
    `schema ${quoted} has no queue "${queue}", or several with that name in their configuration; a host creates the queue at its start`);
}

module.exports = { insert };

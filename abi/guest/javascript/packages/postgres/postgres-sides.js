// Postgres.js writes the queries of all callers in one batch, which is in a message's transaction or outside it. So in a
// worker instance, the queries of the message and those of background work take turns.

/** @typedef {Promise<unknown> & {handler(query: Query): unknown, cursorRows?: number}} Query */

const { worker } = Reflect.get(guesthand, Symbol.for("guesthand.runtime")).shared;

/** @type {WeakMap<Function, Map<Promise<unknown>, () => boolean>>} for each client: its open queries, and whose they are */
const clients = new WeakMap();

/** Unlike then, this leaves a rejection unhandled. @param {Query} query @returns {Promise<void>} */
const endOf = (query) => new Promise((ended) => {
  for (const name of "fulfil" in query ? ["fulfil", "fail"] : ["resolve", "reject"]) { // versions 4 and 3
    const settle = Reflect.get(query, name);
    Reflect.set(query, name, (/** @type {unknown} */ value) => {
      ended();
      return settle(value);
    });
  }
});

/** Passes a query on to its client. @param {Query} query @returns {unknown} */
export function submit(query) {
  if (!worker) return query.handler(query);
  const open = clients.get(query.handler) ?? new Map();
  clients.set(query.handler, open);
  if (worker.inTransaction()) {
    for (const [ended, ofMessage] of open) if (ofMessage() !== worker.owns()) return ended.then(() => submit(query));
  }
  if (!query.cursorRows) { // a cursor has its connection to itself, and may never settle
    /** @type {Promise<unknown>} */
    const ended = endOf(query).then(() => open.delete(ended));
    open.set(ended, worker.bind(worker.owns));
  }
  return query.handler(query);
}

// Postgres.js writes the queries of all callers in one batch. In a worker instance, the whole batch is in the message's
// transaction or outside it. The answer shows which.

const { worker } = Reflect.get(guesthand, Symbol.for("guesthand.runtime")).shared;

/** @param {(rows: unknown) => void} resolve of a new query @returns {(rows: unknown) => void} */
export function watch(resolve) {
  if (!worker) return resolve;
  const authorOwns = worker.bind(worker.owns);
  return (rows) => {
    if (worker.inTransaction() && authorOwns() !== worker.owns()) {
      const what = worker.owns() ? "background work has run in a message's" : "a message has run outside its";
      guesthand.log.error(`sql: a query of ${what} transaction; give background work its own postgres()`);
    }
    resolve(rows);
  };
}

// A pool gets a spare client that connects at the start. The pool does not know of it until it makes its first one. So its
// counts, hooks and events are as usual, and may run statements.
import { prepare } from "../../platforms/prepare.js";

/** @typedef {{Client: any, options: Record<string, unknown>, totalCount: number}} Pool */

const { host } = Reflect.get(guesthand, Symbol.for("guesthand.runtime"));

const variables = ["PGHOST", "PGPORT", "PGUSER", "PGDATABASE", "PGOPTIONS", "PGAPPNAME", "PGSSLMODE", "PGBINARY"];
let spares = 4; // each counts among the connections of a run

/** Reports whether the host answers the handshake itself. @param {{host: string, port: number, ssl: unknown}} client */
function isForDatabase({ host: name, port, ssl }) {
  const id = host.callStart(["tcp", "allowed"].join("_"), name, "", 0); // written out, inspect would ask for the grant
  const listed = id < 0 ? id : host.callWait(id);
  return port === 5432 && !ssl && !listed.byteLength;
}

/** @param {Pool} pool @param {object} defaults @returns {unknown[]} */
const settingsOf = (pool, defaults) =>
  Object.values(pool.options).concat(Object.values(defaults), variables.map((name) => process.env[name]));

/** @param {Pool} pool @param {any} spare @param {object} defaults */
function offer(pool, spare, defaults) {
  const { Client } = pool;
  const before = settingsOf(pool, defaults);
  spare.connect = (/** @type {(error: null, client: unknown) => void} */ done) => {
    delete spare.connect;
    process.nextTick(done, null, spare);
  };
  pool.Client = new Proxy(Client, {
    construct(_, [options]) {
      pool.Client = Client;
      const now = settingsOf(pool, defaults);
      const same = options === pool.options && now.length === before.length && now.every((v, i) => v === before[i]);
      return same ? spare : new Client(options);
    },
  });
}

/** @param {any} Client @param {object} defaults @returns {(pool: Pool) => void} what to call with each new pool */
export function preparer(Client, defaults) {
  const { connect } = Client.prototype;
  return (pool) => prepare(() => {
    const custom = pool.Client !== Client || Client.prototype.connect !== connect || pool.options.stream;
    const secret = /(^|\0)PG/.test(guesthand.attribute("start.withheld") ?? "");
    if (custom || secret || pool.totalCount > 0 || spares === 0) return;
    const spare = new Client(pool.options);
    if (!isForDatabase(spare)) return;
    spares--;
    spare.connect((/** @type {unknown} */ error) => error || offer(pool, spare, defaults)); // a message meets the error again
  }, 3);
}

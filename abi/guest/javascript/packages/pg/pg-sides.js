// pg sends a waiting query from the callback of the connection's previous user. In a worker instance, that
// would decide whether it is in the message's transaction.

const { worker } = Reflect.get(guesthand, Symbol.for("guesthand.runtime")).shared;

/** @param {{Client?: any, Pool?: any}} pg @returns {void} */
export function keepSides({ Client, Pool }) {
  if (!worker || !Client || !Pool) return;
  const pools = Object.getPrototypeOf(Pool.prototype);
  const { connect } = pools;
  pools.connect = function (/** @type {Function | undefined} */ callback) {
    return connect.call(this, callback && worker.bind(callback));
  };

  const { query } = Client.prototype;
  Client.prototype.query = function (/** @type {unknown[]} */ ...args) {
    const queue = this._queryQueue ?? this.queryQueue;
    const before = queue.at(-1);
    const result = query.apply(this, args);
    const waiting = queue.at(-1);
    if (waiting && waiting !== before) waiting.submit = worker.bind(waiting.submit);
    return result;
  };
}

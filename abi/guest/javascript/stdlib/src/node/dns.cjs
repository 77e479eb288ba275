// dns/promises with callbacks.
const { refuses } = require("../absent.js");
const promises = require("node:dns/promises");
const { nextTick } = require("node:process");

/**
 * @param {string} name @param {(result: {address: string, family: number}) => unknown[]} values
 * @returns {(...args: unknown[]) => void}
 */
function withCallback(name, values = (result) => [result]) {
  const call = Reflect.get(promises, name);
  /** @param {unknown[]} args @returns {void} */
  function adapted(...args) {
    const done = /** @type {() => void} */ (args.pop());
    call(...args).then(
      (/** @type {never} */ result) => nextTick(done, null, ...values(result)),
      (/** @type {Error} */ error) => nextTick(done, error),
    );
  }
  return Object.assign(adapted, { [Symbol.for("nodejs.util.promisify.custom")]: call, [refuses]: call[refuses] });
}

const queries = Object.fromEntries(Object.keys(promises.Resolver.prototype).map((name) => [name, withCallback(name)]));

class Resolver extends promises.Resolver {}
Object.assign(Resolver.prototype, queries);

module.exports = {
  ...promises,
  ...queries,
  lookup: withCallback("lookup", (found) => (Array.isArray(found) ? [found] : [found.address, found.family])),
  Resolver,
  promises,
  ADDRCONFIG: 32,
  ALL: 16,
  V4MAPPED: 8,
};

// process.env. It asks the host for each variable. So secrets appear when a message begins, and the host knows which
// settings a durable run depends on.

/** @type {{attribute(name: string): string | undefined}} */
const sdk = Reflect.get(globalThis, "guesthand");

/** @type {Map<string | symbol, string | undefined>} What the script has set or deleted. */
const changed = new Map();
/** @type {Map<string | symbol, string | undefined>} What the top level has set in the absence of a secret. */
const defaults = new Map();

/** @param {string} attribute @returns {string[]} */
const names = (attribute) => (sdk.attribute(attribute) ?? "").split("\0").slice(0, -1);

/** @param {string | symbol} name @returns {string | undefined} */
function read(name) {
  if (typeof name !== "string" || changed.has(name)) return changed.get(name);
  return sdk.attribute(`env.${name}`) ?? defaults.get(name);
}

/** @param {string | symbol} name @param {string | undefined} value @returns {boolean} */
function write(name, value) {
  if (name === "TZ") require("./runtime.cjs").shared.require("globals/intl").setLocalZone(value ?? "");
  (names("start.withheld").includes(String(name)) ? defaults : changed).set(name, value);
  return true;
}

module.exports = new Proxy(
  {},
  {
    get: (plain, name) => read(name) ?? Reflect.get(plain, name),
    has: (plain, name) => read(name) !== undefined || name in plain,
    set: (_, name, value) => write(name, String(value)),
    defineProperty: (_, name, { value }) => write(name, String(value)),
    deleteProperty: (_, name) => write(name, undefined),
    ownKeys() {
      const all = new Set([...names("env"), ...defaults.keys(), ...changed.keys()]);
      return [...all].filter((name) => read(name) !== undefined);
    },
    getOwnPropertyDescriptor(_, name) {
      const value = read(name);
      return value === undefined ? undefined : { value, writable: true, enumerable: true, configurable: true };
    },
  },
);

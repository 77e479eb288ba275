// Takes the place of process.env in the expression process.env.NODE_ENV, to give that a default.

/** @returns {Record<string | symbol, string | undefined>} */
const env = () => Reflect.get(globalThis, "process").env;

export const guesthand$mode = /* @__PURE__ */ new Proxy({}, {
  get: (_, name) => env()[name] ?? "production",
  set: (_, name, value) => Reflect.set(env(), name, value),
  deleteProperty: (_, name) => delete env()[name],
});

// The SDK is part of a handler's runtime. In Node only its use fails, so that files that both sides share can import it. In a unit
// test, guesthand/testing provides it.
module.exports = Reflect.get(globalThis, "guesthand") ?? new Proxy({}, {
  get(_, name) {
    const sdk = Reflect.get(globalThis, "guesthand");
    if (sdk) return sdk[name];
    if (typeof name === "symbol" || name === "__esModule" || name === "then") return undefined;
    throw new Error(`guesthand.${name} exists only in a handler; applications use guesthand/client, and tests import guesthand/testing first`);
  },
});
